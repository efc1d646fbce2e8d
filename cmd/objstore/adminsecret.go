package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"objstore/admin"
	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/cli/terminal"
)

// A generated secret is shown once, so standard output is often its only copy. A write to it can
// succeed and keep nothing: the Go runtime opens a closed standard output as /dev/null, and a file
// system may report a full disk only when the file is synced.

// discards reports whether w is /dev/null.
func discards(w io.Writer) bool {
	f := terminal.File(w)
	if f == nil {
		return false
	}
	output, outputErr := f.Stat()
	null, nullErr := os.Stat(os.DevNull)
	return outputErr == nil && nullErr == nil && os.SameFile(output, null)
}

// syncOutput makes what was written to w durable, if w is a file that supports that.
func syncOutput(w io.Writer) error {
	f := terminal.File(w)
	if f == nil {
		return nil
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return err
	}
	err := f.Sync()
	if errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// deliverKey prints a user's new key. If the secret gets lost, it says how to replace the key,
// because repeating the command would fail or leave the key behind.
func (s *session) deliverKey(ctx context.Context, key admin.Key, req admin.KeyRequest) error {
	err := s.printKey(ctx, key, req)
	user := shellword.Quote(key.User)
	advice := fmt.Sprintf("objstore admin key remove %s && objstore admin key create %s", key.AccessKey, user)
	switch {
	case err != nil && req.Secret != "":
		return fmt.Errorf("%w\nthe key of %s was imported nevertheless", err, user)
	case err != nil:
		return fmt.Errorf("%w\n%s has the new key, but its secret is lost; to replace it: %s", err, user, advice)
	case req.Secret == "" && discards(s.out):
		s.say("Note: the output is discarded, so nobody has the new secret. To replace the key: %s", advice)
	}
	return nil
}
