package main

import (
	"bytes"
	"context"
	"fmt"

	"objstore/client"
)

// session is a Go client of one node with a registered buffer of partBytes.
type session struct {
	client *client.Client
	buffer *client.Buffer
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
		result, err := s.client.Get(ctx, bucket, f.key, s.buffer, offset, length)
		if err == nil && !bytes.Equal(got[:result.Bytes], want) {
			return differsAt(offset)
		}
		return requireRDMA(result, err)
	})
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
