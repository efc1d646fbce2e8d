package write

import (
	"context"

	"objstore/erasure"
)

// WriteWithCodec is Write with another codec than that of the blob's profile.
func (w *Writer) WriteWithCodec(ctx context.Context, req *Request, codec *erasure.Codec) error {
	u := &upload{Writer: w, req: req, in: newIntake(req.Body, int(req.Length))}
	defer u.in.inbox.Release()
	if err := u.admit(ctx); err != nil {
		return err
	}
	u.codec = codec
	a, err := u.writeShards(ctx)
	if err != nil {
		return err
	}
	return a.commit(ctx)
}
