// Tokendriver is the twin of internal/test/cuobject/src/driver.cpp that needs nothing from NVIDIA. It
// has the same arguments, streams, requests and retry rules, which that file describes. The Go
// client registers the memory and makes the tokens.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strconv"
	"time"

	"objstore/client"
	"objstore/internal/edge/sigv4"
	"objstore/internal/test/cuobject"
	"objstore/internal/test/testclient"
	"objstore/s3/rdma"
)

const (
	rdmaAttempts   = 2
	requestTimeout = 2 * time.Minute
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: tokendriver ENDPOINT 3>RESULTS")
		os.Exit(2)
	}
	if err := run(os.Args[1], bufio.NewReader(os.Stdin), os.NewFile(3, "results")); err != nil {
		fmt.Fprintln(os.Stderr, "tokendriver:", err)
		os.Exit(1)
	}
}

type driver struct {
	endpoint string
	s3       testclient.Client
	buffer   *client.Buffer
	results  *bufio.Writer
	byName   bool // the configuration lists a device name, not an address
	httpOnly bool // the server has answered a token without x-amz-rdma-reply
}

type request struct {
	method, path, byteRange string
	size                    uint
}

func run(endpoint string, requests *bufio.Reader, results io.Writer) (err error) {
	// cuObject sends no port probes. The client only makes tokens, so it gets a server without them.
	noProbes := httptest.NewServer(http.NotFoundHandler())
	defer noProbes.Close()
	cfg := client.Config{Endpoint: noProbes.URL, Transport: client.TransportDC,
		AccessKey: os.Getenv("AWS_ACCESS_KEY_ID"), SecretKey: os.Getenv("AWS_SECRET_ACCESS_KEY")}
	adapter, err := configuredAdapter()
	if err != nil {
		return err
	}
	if cfg.Address, err = netip.ParseAddr(adapter); err != nil {
		cfg.Device = adapter
	}
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	d := driver{endpoint: endpoint, s3: testclient.Client{AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey},
		results: bufio.NewWriter(results), byName: cfg.Device != ""}
	if d.buffer, err = cl.Alloc(cuobject.MaxBody); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.buffer.Close()) }()

	for {
		if _, err := requests.Peek(1); errors.Is(err, io.EOF) {
			return nil
		}
		var r request
		if _, err := fmt.Fscanln(requests, &r.method, &r.path, &r.byteRange, &r.size); err != nil {
			return fmt.Errorf("read a request: %w", err)
		}
		if err := d.serve(r, requests); err != nil {
			return fmt.Errorf("%s %s: %w", r.method, r.path, err)
		}
	}
}

// configuredAdapter returns the entry of rdma_dev_addr_list in cufile.json.
func configuredAdapter() (string, error) {
	text, err := os.ReadFile(os.Getenv("CUFILE_ENV_PATH_JSON"))
	if err != nil {
		return "", err
	}
	var settings struct {
		Properties struct {
			Adapters [1]string `json:"rdma_dev_addr_list"`
		} `json:"properties"`
	}
	err = json.Unmarshal(text, &settings)
	return settings.Properties.Adapters[0], err
}

// serve chooses its next step by x-amz-rdma-reply alone, as real clients do.
func (d *driver) serve(r request, input io.Reader) error {
	if r.size > cuobject.MaxBody {
		return fmt.Errorf("%d bytes do not fit the buffer", r.size)
	}
	memory, get := d.buffer.Bytes()[:r.size], r.method == http.MethodGet
	var body []byte
	if get {
		copy(memory, bytes.Repeat([]byte{0xa5}, len(memory))) // an earlier body must not pass for this one
	} else {
		if _, err := io.ReadFull(input, memory); err != nil {
			return err
		}
		body = memory
	}

	hasObjectData := r.size > 0 && (get || r.method == http.MethodPut)
	for attempt := 0; hasObjectData && !d.httpOnly && attempt < rdmaAttempts; attempt++ {
		header, err := d.sendWithToken(r)
		if err != nil {
			return err
		}
		switch header.Get(rdma.HeaderReply) {
		case "200", "204", "206":
			return d.finishRDMA(get, header, memory)
		case "501": // declined: use HTTP for this request
			attempt = rdmaAttempts
		case "":
			d.httpOnly = true
		default: // a failed transfer: try again
		}
	}
	if _, err := d.send(r, body); err != nil {
		return err
	}
	return d.finish("http", nil)
}

func (d *driver) sendWithToken(r request) (http.Header, error) {
	text, err := d.buffer.Token(0, int(r.size))
	if err != nil {
		return nil, err
	}
	token, err := rdma.ParseToken(text)
	if err != nil {
		return nil, err
	}
	if d.byName && token.LID == 0 { // given the name of a RoCE device, cuFile uses a link-local GID
		token.GID = netip.MustParseAddr("fe80::1").As16()
	}
	return d.send(r, nil, "x-amz-rdma-token", token.String())
}

// send makes one HTTP request, reports the response and returns its headers.
func (d *driver) send(r request, body []byte, headers ...string) (http.Header, error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	headers = append(headers, testclient.HashHeader, sigv4.UnsignedPayload)
	if r.byteRange != "-" {
		headers = append(headers, "range", "bytes="+r.byteRange)
	}
	if r.method != http.MethodGet {
		headers = append(headers, "content-type", "application/octet-stream")
	}
	resp, err := d.s3.Do(ctx, r.method, d.endpoint+r.path, body, headers...)
	if err != nil {
		return nil, err
	}
	field := func(name string) string { return cmp.Or(resp.Header.Get(name), "-") }
	_, err = fmt.Fprintf(d.results, "response %d %s %s %s %d\n%s", resp.Status,
		field(rdma.HeaderReply), field(rdma.HeaderReason), field("Etag"), len(resp.Body), resp.Body)
	return resp.Header, err
}

func (d *driver) finishRDMA(get bool, header http.Header, memory []byte) error {
	if !get {
		return d.finish("rdma", nil)
	}
	n, err := strconv.Atoi(header.Get(rdma.HeaderBytes))
	if err != nil || n < 0 || n > len(memory) {
		return fmt.Errorf("%s is %q, for a buffer of %d bytes", rdma.HeaderBytes, header.Get(rdma.HeaderBytes), len(memory))
	}
	return d.finish("rdma", memory[:n])
}

func (d *driver) finish(transport string, data []byte) error {
	if _, err := fmt.Fprintf(d.results, "done %s %d\n%s", transport, len(data), data); err != nil {
		return err
	}
	return d.results.Flush()
}
