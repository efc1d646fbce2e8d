package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"objstore/client"
)

// maxUnanswered is how many GETs of a session may fail before the node must avoid a silent port.
const maxUnanswered = 3

// session is a Go client of one node with a registered buffer of partBytes.
type session struct {
	client *client.Client
	buffer *client.Buffer

	unanswered int // GETs that were repeated because the node's port did not reach the client
}

func (s *session) upload(ctx context.Context, f file) error {
	if f.size <= partBytes {
		return f.eachPart(s.buffer.Bytes(), func(_ int64, body []byte) error {
			return requireRDMA(s.client.Put(ctx, bucket, f.key, s.buffer, len(body)))
		})
	}
	id, err := s.client.StartUpload(ctx, bucket, f.key)
	if err != nil {
		return err
	}
	var parts []client.Part
	if err := f.eachPart(s.buffer.Bytes(), func(_ int64, body []byte) error {
		part, result, err := s.client.PutPart(ctx, bucket, f.key, id, len(parts)+1, s.buffer, len(body))
		parts = append(parts, part)
		return requireRDMA(result, err)
	}); err != nil {
		return err
	}
	_, err = s.client.Complete(ctx, bucket, f.key, id, parts)
	return err
}

func (s *session) verify(ctx context.Context, f file) error {
	return f.eachPart(make([]byte, min(f.size, partBytes)), func(offset int64, want []byte) error {
		got := s.buffer.Bytes()
		for i, b := range want {
			got[i] = ^b // a byte that the node does not write must not match
		}
		var length int64 // the last part is read to the object's end, so that extra bytes show
		if offset+partBytes < f.size {
			length = partBytes
		}
		result, err := s.get(ctx, f.key, offset, length)
		if err == nil && !bytes.Equal(got[:result.Bytes], want) {
			return differsAt(offset)
		}
		return requireRDMA(result, err)
	})
}

// get repeats a GET whose transfer got no answer. A node learns from that failure that its port is
// silent, so the next attempt uses the other port. A client with several endpoints would instead
// move to another node by itself.
func (s *session) get(ctx context.Context, key string, offset, length int64) (client.Result, error) {
	for {
		result, err := s.client.Get(ctx, bucket, key, s.buffer, offset, length)
		if s3Err, ok := errors.AsType[*client.Error](err); !ok || s3Err.Reason != "no_answer" || s.unanswered == maxUnanswered {
			return result, err
		}
		s.unanswered++
	}
}

func differsAt(offset int64) error {
	return fmt.Errorf("the object differs from the file in the part at offset %d", offset)
}

func requireRDMA(result client.Result, err error) error {
	if err == nil && result.Bytes > 0 && !result.RDMA {
		return fmt.Errorf("the body went over HTTP: the node declined RDMA (%s)", result.Declined)
	}
	return err
}
