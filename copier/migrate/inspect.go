package migrate

import (
	"archive/zip"
	"bufio"
	"bytes"
	"compress/flate"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/secure-io/sio-go"
	"github.com/tinylib/msgp/msgp"

	"objstore/copier"
)

var errUnknownFormat = copier.Permanentf("MinIO's answer has an unknown format")

// minioAdmin returns a read of MinIO's admin API.
func minioAdmin(call string, query url.Values) copier.Call {
	return copier.Call{Method: http.MethodGet, To: copier.Address{Bucket: "minio", Key: "admin/v3/" + call}, Query: query}
}

// fileVisitor gets a file or folder of an archive. content is valid until it returns.
type fileVisitor func(name string, content io.Reader) error

// inspect reads the files that match a pattern on any of MinIO's drives, as mc support inspect does.
// The answer also has some files about the cluster. After a retry, visit sees files again.
func inspect(ctx context.Context, s *copier.Store, bucket, pattern string, visit fileVisitor) error {
	return copier.WithRetries(ctx, func() error {
		body, _, err := s.Stream(ctx, minioAdmin("inspect-data", url.Values{"volume": {bucket}, "file": {pattern}}))
		if err != nil {
			return err
		}
		defer body.Close()
		var head [1 + 32]byte // the format, and the key of the zip archive that follows
		if _, err := io.ReadFull(body, head[:]); err != nil {
			return s.Wrap(err)
		}
		cipher, err := sio.AES_256_GCM.Stream(head[1:])
		if err != nil || head[0] != 1 {
			return errUnknownFormat
		}
		return s.Wrap(walkZip(cipher.DecryptReader(body, make([]byte, cipher.NonceSize()), nil), visit))
	})
}

// walkZip reads what a zip.Writer has compressed. zip.Reader would need all of it in memory.
// The layout is in section 4.3 of PKWARE's APPNOTE.
func walkZip(archive io.Reader, visit fileVisitor) error {
	const descriptorBytes = 16
	r := bufio.NewReader(archive) // flate does not read ahead in an io.ByteReader
	for {
		var h struct {
			Signature             [4]byte
			_, _, Method          uint16
			_                     [16]byte
			NameBytes, ExtraBytes uint16
		}
		if err := binary.Read(r, binary.LittleEndian, &h); err != nil {
			return err
		}
		switch string(h.Signature[:]) {
		case "PK\x03\x04":
		case "PK\x01\x02": // the directory, which follows the last file
			return nil
		default:
			return errUnknownFormat
		}
		name := make([]byte, int(h.NameBytes)+int(h.ExtraBytes))
		if _, err := io.ReadFull(r, name); err != nil {
			return err
		}
		if name = name[:h.NameBytes]; bytes.HasSuffix(name, []byte("/")) {
			if err := visit(string(name), http.NoBody); err != nil {
				return err
			}
			continue
		}
		if h.Method != zip.Deflate {
			return errUnknownFormat
		}
		content := flate.NewReader(r)
		if err := visit(string(name), content); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, content); err != nil {
			return err
		}
		if _, err := r.Discard(descriptorBytes); err != nil {
			return err
		}
	}
}

// parseVersionIndex returns the IDs and times in an xl.meta file of format 1.3. That is MessagePack:
// a byte string with two format numbers, a count, and a header and a body for each version.
func parseVersionIndex(file []byte) (versions []copier.Version, err error) {
	rest, known := bytes.CutPrefix(file, []byte("XL2 \x01\x00\x03\x00"))
	rest, _, err = msgp.ReadBytesZC(rest)
	var count int
	for i := 0; i < 3 && err == nil; i++ {
		count, rest, err = msgp.ReadIntBytes(rest)
	}
	if !known || err != nil || count < 0 {
		return nil, errUnknownFormat
	}
	for range count {
		var header []byte
		if header, rest, err = msgp.ReadBytesZC(rest); err == nil {
			_, rest, err = msgp.ReadBytesZC(rest)
		}
		v, ok := parseVersionHeader(header)
		if err != nil || !ok {
			return nil, errUnknownFormat
		}
		versions = append(versions, v)
	}
	return versions, nil
}

// parseVersionHeader reads an array that starts with a UUID and a time in nanoseconds.
func parseVersionHeader(header []byte) (v copier.Version, ok bool) {
	var id [16]byte
	_, rest, err := msgp.ReadArrayHeaderBytes(header)
	if err == nil {
		rest, err = msgp.ReadExactBytes(rest, id[:])
	}
	if err != nil {
		return v, false
	}
	nanoseconds, _, err := msgp.ReadInt64Bytes(rest)
	v = copier.Version{ID: copier.NullVersion, Modified: time.Unix(0, nanoseconds)}
	if id != [16]byte{} {
		v.ID = fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
	}
	return v, err == nil
}
