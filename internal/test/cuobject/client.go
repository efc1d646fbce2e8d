package cuobject

import (
	"bufio"
	"cmp"
	"context"
	_ "embed"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"objstore/internal/edge/sigv4"
)

// MaxBody is the size of the driver's registered buffer, and so the largest body of one request.
const MaxBody = 16 << 20

// exampleAdapter is the entry of rdma_dev_addr_list in cufileJSON.
const exampleAdapter = "10.0.0.10"

//go:embed src/cufile.json
var cufileJSON string

// Config describes one client process.
type Config struct {
	Program string   // from Build, or e2e/internal/tokendriver
	Dir     string   // an existing folder for the configuration and the logs
	Env     []string // must provide an RDMA device, as double.Env does
	Adapter string   // for rdma_dev_addr_list: an IP address on RoCE, a device name on InfiniBand

	Endpoint, AccessKey, SecretKey string
}

// Client is a running driver.
type Client struct {
	cmd      *exec.Cmd
	requests io.WriteCloser
	results  *bufio.Reader
}

// Result is the outcome of a request.
type Result struct {
	Responses []Response // one for each attempt; there is at least one
	RDMA      bool       // the last attempt moved the data by RDMA
	Data      []byte     // what the last attempt received, by either transport
}

// Response is one HTTP response. A missing header is "-".
type Response struct {
	Status        int
	Reply, Reason string // x-amz-rdma-reply and x-amz-rdma-reason
	ETag          string
	Body          []byte
}

// Start runs the driver until Close is called or ctx ends. If the library fails to start, the
// first request reports it.
func Start(ctx context.Context, cfg Config) (*Client, error) {
	settings := filepath.Join(cfg.Dir, "cufile.json")
	text := strings.Replace(cufileJSON, exampleAdapter, cfg.Adapter, 1)
	if err := os.WriteFile(settings, []byte(text), 0o600); err != nil {
		return nil, err
	}
	// The result pipe is standard output, moved aside so that the libraries cannot write to it.
	cmd := exec.CommandContext(ctx, "sh", "-c", `exec "$@" 3>&1 >driver.log 2>&1`, "sh",
		cfg.Program, cfg.Endpoint)
	cmd.Dir = cfg.Dir // cuFile writes cufile.log here
	cmd.Env = append(slices.Clone(cfg.Env), "CUFILE_ENV_PATH_JSON="+settings, "CUOBJ_ENV_PATH_JSON="+settings,
		"AWS_ACCESS_KEY_ID="+cfg.AccessKey, "AWS_SECRET_ACCESS_KEY="+cfg.SecretKey)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	requests, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	results, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &Client{cmd: cmd, requests: requests, results: bufio.NewReader(results)}, nil
}

// Close lets the driver release its memory and waits for it to exit.
func (c *Client) Close() error {
	if c.cmd.ProcessState != nil {
		return nil
	}
	return c.withLogs(errors.Join(c.requests.Close(), c.cmd.Wait()))
}

// Put stores an object.
func (c *Client) Put(bucket, key string, body []byte) (Result, error) {
	return c.do("PUT", objectPath(bucket, key), "", len(body), body)
}

// Get reads an object into a buffer of bufferBytes. byteRange is "FIRST-LAST", "FIRST-" or empty.
func (c *Client) Get(bucket, key, byteRange string, bufferBytes int) (Result, error) {
	return c.do("GET", objectPath(bucket, key), byteRange, bufferBytes, nil)
}

// Upload is a multipart upload whose parts are sent in order.
type Upload struct {
	client   *Client
	path, id string // escaped
	etags    []string
}

// StartUpload begins a multipart upload.
func (c *Client) StartUpload(bucket, key string) (*Upload, error) {
	// libcurl before 8.3 signs a query as it is given, so every query here is in canonical form.
	path := objectPath(bucket, key)
	result, err := c.do("POST", path+"?uploads=", "", 0, nil)
	if err != nil {
		return nil, err
	}
	var created struct {
		ID string `xml:"UploadId"`
	}
	if err := xml.Unmarshal(result.Data, &created); err != nil {
		return nil, err
	}
	return &Upload{client: c, path: path, id: sigv4.EscapeQuery(created.ID)}, nil
}

// PutPart sends the next part.
func (u *Upload) PutPart(body []byte) (Result, error) {
	path := fmt.Sprintf("%s?partNumber=%d&uploadId=%s", u.path, len(u.etags)+1, u.id)
	result, err := u.client.do("PUT", path, "", len(body), body)
	if err == nil {
		u.etags = append(u.etags, result.last().ETag)
	}
	return result, err
}

// Complete joins the parts.
func (u *Upload) Complete() error {
	body := []byte("<CompleteMultipartUpload>")
	for i, etag := range u.etags {
		body = fmt.Appendf(body, "<Part><PartNumber>%d</PartNumber><ETag>%s</ETag></Part>", i+1, etag)
	}
	body = append(body, "</CompleteMultipartUpload>"...)
	result, err := u.client.do("POST", u.path+"?uploadId="+u.id, "", len(body), body)
	if err == nil && strings.Contains(string(result.Data), "<Error>") { // S3 may send one with 200
		return fmt.Errorf("complete %s: %s", u.path, result.Data)
	}
	return err
}

func objectPath(bucket, key string) string { return sigv4.Escape("/" + bucket + "/" + key) }

// do runs one request, with the driver's retries. src/driver.cpp describes the two streams.
func (c *Client) do(method, path, byteRange string, size int, body []byte) (Result, error) {
	_, err := fmt.Fprintf(c.requests, "%s %s %s %d\n%s", method, path, cmp.Or(byteRange, "-"), size, body)
	if err != nil {
		return Result{}, c.withLogs(err)
	}
	result, err := readResult(c.results)
	if err != nil {
		return Result{}, c.withLogs(err)
	}
	if last := result.last(); last.Status/100 != 2 {
		return result, fmt.Errorf("%s %s: status %d: %s", method, path, last.Status, last.Body)
	}
	return result, nil
}

func (r Result) last() Response { return r.Responses[len(r.Responses)-1] }

func readResult(r *bufio.Reader) (Result, error) {
	var result Result
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return Result{}, err
		}
		var (
			response  Response
			transport string
			size      uint
		)
		done := strings.HasPrefix(line, "done ") && len(result.Responses) > 0
		if done {
			_, err = fmt.Sscanf(line, "done %s %d\n", &transport, &size)
		} else {
			_, err = fmt.Sscanf(line, "response %d %s %s %s %d\n",
				&response.Status, &response.Reply, &response.Reason, &response.ETag, &size)
		}
		if err != nil || size > MaxBody {
			return Result{}, fmt.Errorf("unexpected line %q", line)
		}
		response.Body = make([]byte, size)
		if _, err := io.ReadFull(r, response.Body); err != nil {
			return Result{}, err
		}
		if !done {
			result.Responses, result.Data = append(result.Responses, response), response.Body
			continue
		}
		if result.RDMA = transport == "rdma"; result.RDMA {
			result.Data = response.Body
		}
		return result, nil
	}
}

// withLogs adds the end of the driver's and cuFile's logs to an error.
func (c *Client) withLogs(err error) error {
	if err == nil {
		return nil
	}
	const tailBytes = 2000
	err = fmt.Errorf("cuObject driver: %w", err)
	for _, name := range []string{"driver.log", "cufile.log"} {
		if text, readErr := os.ReadFile(filepath.Join(c.cmd.Dir, name)); readErr == nil {
			err = fmt.Errorf("%w\n--- %s\n%s", err, name, text[max(0, len(text)-tailBytes):])
		}
	}
	return err
}
