package admin

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"
)

// A stream has no time limit as a whole. Each side gives up when the other stalls.
const (
	streamReadTimeout = 2 * time.Minute
)

// stream returns the body of the first endpoint that accepts the request. The caller closes it.
func (c *Client) stream(ctx context.Context, method, path, query string) (io.ReadCloser, error) {
	var body io.ReadCloser
	err := c.each(ctx, func(endpoint string) error {
		ctx, cancel := context.WithCancelCause(ctx)
		resp, err := c.send(ctx, endpoint, method, path, query, nil)
		if err != nil {
			cancel(nil)
			return err
		}
		r := &streamReader{resp.Body, cancel}
		if resp.StatusCode == http.StatusOK {
			body = r
			return nil
		}
		defer r.Close()                                         //nolint:errcheck // the request has failed already
		text, _ := io.ReadAll(io.LimitReader(r, maxErrorBytes)) // the status is an error in any case
		return answerError(endpoint, resp.StatusCode, text)
	})
	return body, err
}

// streamReader fails a read that waits for streamReadTimeout.
type streamReader struct {
	body   io.ReadCloser
	cancel context.CancelCauseFunc
}

func (s *streamReader) Read(p []byte) (int, error) {
	stall := time.AfterFunc(streamReadTimeout, func() { s.cancel(fmt.Errorf("the node sent nothing for %s", streamReadTimeout)) })
	defer stall.Stop()
	return s.body.Read(p)
}

func (s *streamReader) Close() error {
	defer s.cancel(nil)
	return s.body.Close()
}
