package client

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"

	"objstore/internal/edge/batchget"
)

// batchReadBuffer lets one system call read many small bodies. Larger bodies bypass it.
const batchReadBuffer = 64 << 10

// readBatch reads a batch's response, and puts bodies that came over HTTP into memory. It writes
// nothing before the whole manifest has been checked. total is the sum of the bodies' lengths.
func readBatch(request *batchget.Request, head Result, body io.Reader, memory []byte) (results []BatchResult, total int64, err error) {
	hasBodies := !request.Head && !head.RDMA
	manifest, err := readManifest(body, len(request.Entries), hasBodies)
	if err != nil {
		return nil, 0, err
	}
	if total, err = checkManifest(request, manifest.Results, len(memory)); err != nil {
		return nil, 0, fmt.Errorf("the manifest does not match the request: %w", err)
	}
	if head.RDMA && head.Bytes != total {
		return nil, 0, fmt.Errorf("the manifest lists %d bytes, but %d were transferred", total, head.Bytes)
	}
	if hasBodies {
		if err := readBodies(body, manifest.Results, memory); err != nil {
			return nil, 0, err
		}
	}
	results = make([]BatchResult, len(manifest.Results))
	for i, r := range manifest.Results {
		if r.OK() {
			results[i] = BatchResult{ETag: r.ETag, VersionID: r.VersionID, Size: r.Size, At: int(r.At), Length: int(r.Length)}
			results[i].Checksum, results[i].RewriteGain = r.Checksum, r.RewriteGain
		} else {
			results[i].Err = &Error{Status: r.Status, Code: r.Code, Message: r.Message}
		}
	}
	return results, total, nil
}

func readManifest(body io.Reader, entries int, framed bool) (*batchget.Manifest, error) {
	if framed {
		return batchget.ReadManifest(body, entries)
	}
	text, err := io.ReadAll(io.LimitReader(body, batchget.MaxManifestBytes))
	if err != nil {
		return nil, fmt.Errorf("read the manifest: %w", err)
	}
	return batchget.ParseManifest(text, entries)
}

// checkManifest computes each length and position as the server must have, and compares them.
func checkManifest(request *batchget.Request, results []batchget.Result, capacity int) (total int64, err error) {
	if request.Head {
		return 0, nil
	}
	expected := slices.Clone(results)
	if total, err = batchget.Layout(request.Entries, expected, int64(capacity)); err != nil {
		return 0, err
	}
	for i, r := range results {
		if !r.OK() {
			continue
		}
		entry := &request.Entries[i]
		if length, ok := entry.Clip(r.Size); !ok || r.Length != length || r.At != expected[i].At {
			return 0, fmt.Errorf("entry %d has %d bytes at %d, expected %d at %d", i, r.Length, r.At, length, expected[i].At)
		}
		if entry.IfMatch != "" && entry.IfMatch != "*" && (r.ETag == "" || !strings.Contains(entry.IfMatch, r.ETag)) {
			return 0, fmt.Errorf("entry %d has the ETag %q, expected %q", i, r.ETag, entry.IfMatch)
		}
	}
	return total, nil
}

func readBodies(body io.Reader, results []batchget.Result, memory []byte) error {
	buffered := bufio.NewReaderSize(body, batchReadBuffer)
	for i, r := range results {
		if _, err := io.ReadFull(buffered, memory[r.At:r.At+r.Length]); err != nil {
			return fmt.Errorf("read the body of entry %d: %w", i, err)
		}
	}
	if _, err := buffered.ReadByte(); err != io.EOF {
		return fmt.Errorf("the response does not end after its %d entries", len(results))
	}
	return nil
}
