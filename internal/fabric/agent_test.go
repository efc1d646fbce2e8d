package fabric

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
)

func TestAnAgentAnswersOnlyThoseWithItsKey(t *testing.T) {
	l := newLab(t, "rxe", 1)
	p, err := Dial(t.Context(), l.names[0], l.key)
	if err != nil {
		t.Fatal(err)
	}
	if h, err := askHost(t.Context(), p, 0); err != nil || h.Name != "host1" || len(h.Device) != 1 {
		t.Errorf("%+v, %v", h, err)
	}
	p.Close()
	wrong := bytes.Repeat([]byte{1}, keyBytes)
	if _, err := Dial(t.Context(), l.names[0], wrong); !oerr.Is(err, oerr.PermissionDenied) {
		t.Errorf("another key: %v", err)
	}
	a, err := NewAgent(System{}, wrong, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Dial(t.Context(), serve(t, a), l.key); !oerr.Is(err, oerr.PermissionDenied) {
		t.Errorf("an agent with another key: %v", err)
	}
	c, err := net.Dial("tcp", l.names[0])
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte("GET / HTTP/1.1\r\n\r\n")); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(c); err == nil && bytes.Contains(got, []byte("host1")) {
		t.Errorf("a stranger was told %q", got)
	}
}

func TestAKeyThatOthersMayReadIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if err := NewKey(path); err != nil {
		t.Fatal(err)
	}
	if err := NewKey(path); err == nil {
		t.Error("an existing key was replaced")
	}
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadKey(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("mode 0644: %v", err)
	}
	if err := os.WriteFile(path, []byte("short"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadKey(path); err == nil || !strings.Contains(err.Error(), "--new-key") {
		t.Errorf("no key: %v", err)
	}
}

func FuzzAgentMessage(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x0d{\"op\":\"host\"}"))
	f.Add(binary.BigEndian.AppendUint32(nil, maxMessage+1))
	f.Fuzz(func(t *testing.T, b []byte) {
		var q request
		if err := readMessage(bytes.NewReader(b), &q); err == nil && len(q.Op) > len(b) {
			t.Errorf("%d bytes of operation out of %d", len(q.Op), len(b))
		}
	})
}

func TestWhatACoordinatorLeavesOpenEndsWithItsConnection(t *testing.T) {
	l := newLab(t, "rxe", 1)
	p, err := Dial(t.Context(), l.names[0], l.key)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := p.Call(t.Context(), opOpen, openBody{}, nil); err != nil {
			t.Fatal(err)
		}
	}
	open := func() int {
		l.loads[0].mu.Lock()
		defer l.loads[0].mu.Unlock()
		return l.loads[0].open
	}
	if n := open(); n != 3 {
		t.Fatalf("%d ends are open", n)
	}
	p.Close()
	if !testwait.Within(time.Minute, func() bool { return open() <= 0 }) {
		t.Fatalf("%d ends are still open", open())
	}
}

// endless is a stranger who goes on for ever.
type endless struct{ given int }

func (e *endless) Read(b []byte) (int, error) {
	e.given += len(b)
	return len(b), nil
}

func TestAMessageThatIsTooLongIsNotRead(t *testing.T) {
	e := &endless{}
	var q request
	err := readMessage(io.MultiReader(bytes.NewReader(binary.BigEndian.AppendUint32(nil, maxMessage+1)), e), &q)
	if err == nil || !strings.Contains(err.Error(), "expected at most") || e.given > 0 {
		t.Errorf("%v after %d bytes", err, e.given)
	}
}

func TestAnUnknownOperationIsAnAnswerNotAnEnd(t *testing.T) {
	l := newLab(t, "rxe", 1)
	p, err := Dial(t.Context(), l.names[0], l.key)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	for _, op := range []string{"format", opConnect, opClose, opRun} {
		if err := p.Call(t.Context(), op, endBody{End: 7}, nil); err == nil {
			t.Errorf("%s was answered", op)
		}
	}
	if _, err := askSamples(t.Context(), p); err != nil {
		t.Errorf("after that: %v", err)
	}
}

// TestSilentStrangersDoNotLockAnAgent: more of them than there are places, from one address, and one who has the key comes from
// the same.
func TestSilentStrangersDoNotLockAnAgent(t *testing.T) {
	l := newLab(t, "rxe", 0)
	a, err := NewAgent(lockedSystem(edited(t, "rxe", "", "").system()), l.key, nil)
	if err != nil {
		t.Fatal(err)
	}
	a.shake = time.Hour // it never loses patience with them
	name := serve(t, a)
	var silent []net.Conn
	for range 2 * maxStrangers {
		c, err := net.Dial("tcp", name)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		silent = append(silent, c)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p, err := Dial(ctx, name, l.key)
	if err != nil {
		t.Fatalf("behind %d silent connections: %v", 2*maxStrangers, err)
	}
	defer p.Close()
	if _, err := askHost(ctx, p, 0); err != nil {
		t.Error(err)
	}
	end := time.Now().Add(time.Minute)
	for i, c := range silent[:maxStrangers] {
		if err := c.SetReadDeadline(end); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("silent connection %d of %d is still open: %v", i, len(silent), err)
		}
	}
}

// TestTooManyChecksAreToldSo: those with the key are not kept waiting either.
func TestTooManyChecksAreToldSo(t *testing.T) {
	l := newLab(t, "rxe", 1)
	for i := range maxAgentConns + 1 {
		p, err := Dial(t.Context(), l.names[0], l.key)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		_, err = askSamples(t.Context(), p)
		if full := i == maxAgentConns; full != (err != nil) || full && !strings.Contains(err.Error(), "checks are under way") {
			t.Fatalf("check %d: %v", i+1, err)
		}
	}
}

// broken is a listener whose accepts fail a few times.
type broken struct {
	net.Listener
	left int
}

func (b *broken) Accept() (net.Conn, error) {
	if b.left--; b.left >= 0 {
		return nil, syscall.EMFILE
	}
	return b.Listener.Accept()
}

func TestAnAgentOutlivesAnAcceptThatFails(t *testing.T) {
	l := newLab(t, "rxe", 1)
	a, err := NewAgent(System{Root: NewRoot(faultFS{&fixture{}}), Now: time.Now}, l.key, nil)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.Serve(ctx, &broken{ln, 3}) }()
	p, err := Dial(t.Context(), ln.Addr().String(), l.key)
	if err != nil {
		t.Error(err)
	} else {
		p.Close()
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// endlessLoad pulls until it is stopped, however long it is asked to.
type endlessLoad struct{ begun, stopped chan struct{} }

func (l endlessLoad) Open(context.Context, LoadSpec) (LoadEnd, error) { return l, nil }
func (endlessLoad) Describe() []byte                                  { return nil }
func (endlessLoad) Connect(context.Context, []byte) error             { return nil }
func (endlessLoad) Close() error                                      { return nil }
func (l endlessLoad) Run(ctx context.Context, _ time.Duration) (LoadResult, error) {
	close(l.begun)
	<-ctx.Done()
	close(l.stopped)
	return LoadResult{}, ctx.Err()
}

func TestALoadEndsWithTheCoordinatorThatAskedForIt(t *testing.T) {
	l := newLab(t, "rxe", 0)
	load := endlessLoad{make(chan struct{}), make(chan struct{})}
	a, err := NewAgent(lockedSystem(edited(t, "rxe", "", "").system()), l.key, load)
	if err != nil {
		t.Fatal(err)
	}
	p, err := Dial(t.Context(), serve(t, a), l.key)
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	var e endBody
	if err := p.Call(t.Context(), opOpen, openBody{}, &e); err != nil {
		t.Fatal(err)
	}
	ctx, interrupt := context.WithCancel(t.Context())
	go func() {
		<-load.begun
		interrupt()
	}()
	if err := p.Call(ctx, opRun, runBody{Ends: []int{e.End}, Time: MaxPhase}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("a run that was interrupted: %v", err)
	}
	select {
	case <-load.stopped:
	case <-time.After(time.Minute):
		t.Error("the load goes on without its coordinator")
	}
}
