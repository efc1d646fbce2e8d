package ui

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"
)

const (
	// MaxFields bounds the fields of a form or a query. A parsed field is far larger than its text.
	MaxFields = 1000

	bodyTimeout = 30 * time.Second
)

// ReadBody returns the browser's request body, of at most limit bytes. It reserves memory as the
// body arrives, enough to decode it too.
func (c *Call) ReadBody(limit int64) ([]byte, error) {
	tooLarge := &Error{Status: http.StatusRequestEntityTooLarge,
		Message: "The request is larger than " + Bytes(float64(limit)) + ", so nothing was changed."}
	if c.R.ContentLength > limit {
		return nil, tooLarge
	}
	connection := http.NewResponseController(c.W)
	_ = connection.SetReadDeadline(time.Now().Add(bodyTimeout)) // a test's recorder has no deadlines
	body := c.newBuffer(DecodedCost)
	n, err := io.Copy(body, io.LimitReader(c.R.Body, limit+1))
	switch _, refused := errors.AsType[*Error](err); {
	case refused:
		return nil, err
	case err != nil:
		return nil, Invalid("The request cannot be read: %v.", err)
	case n > limit:
		return nil, tooLarge
	}
	_ = connection.SetReadDeadline(time.Time{}) // it would cancel a long action
	return body.Bytes(), nil
}

// ReadForm reads the posted form, of at most limit bytes, into R.PostForm.
func (c *Call) ReadForm(limit int64) error {
	body, err := c.ReadBody(limit)
	if err != nil {
		return err
	}
	if bytes.Count(body, []byte("&")) >= MaxFields {
		return Invalid("The form has more than %d fields, so nothing was changed.", MaxFields)
	}
	if c.R.PostForm, err = url.ParseQuery(string(body)); err != nil {
		return Invalid("The form cannot be read: %v.", err)
	}
	return nil
}
