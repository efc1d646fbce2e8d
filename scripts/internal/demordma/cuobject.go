package main

import (
	"bytes"
	"context"
	"fmt"
	"os"

	"objstore/internal/cuobject"
	"objstore/internal/testcluster"
)

// cuObjectSession is a client of one node that uses NVIDIA's libcuobjclient.
type cuObjectSession struct{ client *cuobject.Client }

func (c *cluster) connectCuObject(ctx context.Context, n *testcluster.Node) (session, error) {
	dir, err := os.MkdirTemp(c.dir, "cuobject-")
	if err != nil {
		return nil, err
	}
	cl, err := cuobject.Start(ctx, cuobject.Config{
		Program: c.cuObjectDriver, Dir: dir, Env: deviceEnv(c.dir, clientAddress), Adapter: clientAddress,
		Endpoint: n.S3(), AccessKey: c.credentials.AccessKey, SecretKey: c.credentials.SecretKey,
	})
	return cuObjectSession{cl}, err
}

func (s cuObjectSession) upload(_ context.Context, f file) error {
	buffer := make([]byte, min(f.size, partBytes))
	if f.size <= partBytes {
		return f.eachPart(buffer, func(_ int64, body []byte) error {
			result, err := s.client.Put(bucket, f.key, body)
			return requireCuObjectRDMA(result, err, body)
		})
	}
	upload, err := s.client.StartUpload(bucket, f.key)
	if err != nil {
		return err
	}
	if err := f.eachPart(buffer, func(_ int64, body []byte) error {
		result, err := upload.PutPart(body)
		return requireCuObjectRDMA(result, err, body)
	}); err != nil {
		return err
	}
	return upload.Complete()
}

func (s cuObjectSession) verify(_ context.Context, f file) error {
	return f.eachPart(make([]byte, min(f.size, partBytes)), func(offset int64, want []byte) error {
		var byteRange string // the last part is read to the object's end, so that extra bytes show
		if offset+partBytes < f.size {
			byteRange = fmt.Sprintf("%d-%d", offset, offset+partBytes-1)
		} else if offset > 0 {
			byteRange = fmt.Sprintf("%d-", offset)
		}
		result, err := s.client.Get(bucket, f.key, byteRange, len(want))
		if err == nil && !bytes.Equal(result.Data, want) {
			return differsAt(offset)
		}
		return requireCuObjectRDMA(result, err, want)
	})
}

func requireCuObjectRDMA(result cuobject.Result, err error, body []byte) error {
	if err == nil && len(body) > 0 && !result.RDMA {
		first := result.Responses[0]
		return fmt.Errorf("the body went over HTTP after status %d: %s", first.Status, first.Body)
	}
	return err
}
