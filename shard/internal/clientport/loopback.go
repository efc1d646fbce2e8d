package clientport

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"

	"objstore/internal/verbs"
)

// TestBytes is what a self-test moves in each direction: several packets of the largest MTU and a partial one.
const TestBytes = 4*4096 + 17

// RemoteAccess is what the target of a self-test has to allow.
const RemoteAccess = verbs.AccessRemoteRead | verbs.AccessRemoteWrite

// Loopback plays the client in a self-test. It has its own device context and protection domain, so its target reaches only
// the test buffer, which holds random bytes. The zero Loopback is ready, and can be used for one test after another.
type Loopback struct {
	// Valid during Run.
	PD *verbs.PD
	CQ *verbs.CQ // has two entries
	MR *verbs.MR // TestBytes long

	open []io.Closer // in order of creation
}

// Run opens the device, calls test, and closes everything again. A failure to close fails the test. What is left is closed
// before the next test opens anything, so leftovers cannot accumulate.
func (l *Loopback) Run(lib *verbs.Library, device string, test func() error) error {
	if err := l.Close(); err != nil {
		return err
	}
	err := l.setUp(lib, device)
	if err == nil {
		err = test()
	}
	return errors.Join(err, l.Close())
}

func (l *Loopback) setUp(lib *verbs.Library, device string) error {
	dev, err := lib.Open(device)
	if err != nil {
		return err
	}
	l.Own(dev)
	if l.PD, err = dev.AllocPD(); err != nil {
		return err
	}
	l.Own(l.PD)
	if l.CQ, err = dev.CreateCQ(2, 0); err != nil {
		return err
	}
	l.Own(l.CQ)
	mem, err := verbs.NewMemory(verbs.MemoryNear(TestBytes))
	if err != nil {
		return err
	}
	l.Own(mem)
	if l.MR, err = l.PD.Register(mem, 0, TestBytes, verbs.AccessLocalWrite|RemoteAccess); err != nil {
		return err
	}
	l.Own(l.MR)
	return nil
}

// Own has c closed at the end of the test.
func (l *Loopback) Own(c io.Closer) { l.open = append(l.open, c) }

// Close closes what a test has left open. It goes on after an error, so the buffer is deregistered even if the target stays.
func (l *Loopback) Close() error {
	var first error
	for i := len(l.open) - 1; i >= 0; i-- {
		if err := l.open[i].Close(); err == nil {
			l.open = slices.Delete(l.open, i, i+1)
		} else if first == nil {
			first = fmt.Errorf("closing the self-test's target: %w", err)
		}
	}
	return first
}

// Exchange writes to the test buffer through one transfer, reads it through another, and compares the bytes each time.
func (l *Loopback) Exchange(begin func() (io.ReadWriteCloser, error)) error {
	buffer, want := l.MR.Bytes(), make([]byte, TestBytes)
	_, _ = rand.Read(want) // never fails
	if err := transfer(begin, want, func(t io.ReadWriter) ([]byte, error) {
		_, err := t.Write(want)
		return buffer, err
	}); err != nil {
		return fmt.Errorf("WRITE: %w", err)
	}
	_, _ = rand.Read(want) // new bytes: staging memory still holds the old ones, which would hide a READ that moves nothing
	copy(buffer, want)
	if err := transfer(begin, want, func(t io.ReadWriter) ([]byte, error) { return io.ReadAll(t) }); err != nil {
		return fmt.Errorf("READ: %w", err)
	}
	return nil
}

// transfer runs one transfer. The slice that move returns has to equal want once the transfer is closed.
func transfer(begin func() (io.ReadWriteCloser, error), want []byte, move func(io.ReadWriter) ([]byte, error)) error {
	t, err := begin()
	if err != nil {
		return err
	}
	got, err := move(t)
	closeErr := t.Close()
	if err == nil {
		err = closeErr
	}
	if err == nil && !bytes.Equal(got, want) {
		return errors.New("the adapter reported success, but the bytes differ")
	}
	return err
}
