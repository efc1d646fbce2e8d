package fabric

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"os"
	"sync"
	"time"

	"objstore/internal/base/newcomers"
	"objstore/internal/base/parse"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

const (
	// DefaultAgentPort is the TCP port of agents.
	DefaultAgentPort = 9010

	keyBytes      = 32
	maxKeyFile    = 1 << 10          // bytes
	maxMessage    = 64 << 20         // bytes of one request or answer
	maxStrangers  = 64               // connections that have not proved the key yet
	maxAgentConns = 32               // coordinators served at the same time; more are told so
	agentShake    = 10 * time.Second // for TLS and the proof of the key
	acceptTries   = 50               // of accept in a row that fail, before an agent ends
	acceptPause   = 200 * time.Millisecond
	agentIdle     = 30 * time.Minute // that a connection may stay without a request
	agentRequest  = 10 * time.Minute // for one request
	certLife      = 24 * time.Hour * 365
)

// NewKey writes a new key for agents into a file that must not exist, readable by its owner alone.
func NewKey(path string) error {
	const op = "fabric.NewKey"
	key := make([]byte, keyBytes)
	if _, err := rand.Read(key); err != nil {
		return oerr.E(op, oerr.Internal, err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return oerr.E(op, oerr.InvalidArgument, err)
	}
	_, err = f.WriteString(hex.EncodeToString(key) + "\n")
	if err = errors.Join(err, f.Close()); err != nil {
		return oerr.E(op, oerr.Unavailable, err)
	}
	return nil
}

// ReadKey reads a key that NewKey wrote. It refuses a file that others may read.
func ReadKey(path string) ([]byte, error) {
	const op = "fabric.ReadKey"
	f, err := os.Open(path)
	if err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, oerr.E(op, oerr.Unavailable, err)
	}
	if st.Mode().Perm()&0o077 != 0 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%s has mode %04o, expected 0600: chmod 600 %s", path, st.Mode().Perm(), path)
	}
	text, err := parse.Text(io.LimitReader(f, maxKeyFile))
	if err != nil {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%s: %w", path, err)
	}
	key, err := hex.DecodeString(parse.Trim(string(text)))
	if err != nil || len(key) != keyBytes {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%s does not hold a key of %d bytes in hexadecimal: pfc-check agent --new-key makes one", path, keyBytes)
	}
	return key, nil
}

// request is what a coordinator asks; answer what an agent says. One of each at a time on a connection.
type request struct {
	Op   string          `json:"op"`
	Body json.RawMessage `json:"body,omitempty"`
}

type reply struct {
	Err  string          `json:"error,omitempty"`
	Body json.RawMessage `json:"body,omitempty"`
}

// Agent answers questions about its host to whoever has the key.
type Agent struct {
	answerer
	key   []byte
	shake time.Duration // agentShake, but in tests
}

// NewAgent makes an agent. load may be nil: then active tests are refused by name.
func NewAgent(sys System, key []byte, load Load) (*Agent, error) {
	if len(key) != keyBytes {
		return nil, oerr.Errorf("fabric.NewAgent", oerr.InvalidArgument, "read a key of %d bytes, expected %d", len(key), keyBytes)
	}
	return &Agent{answerer{sys: sys, load: load}, key, agentShake}, nil
}

// Serve accepts until ctx ends, then closes the listener and waits for what is served. It returns nil after ctx ended. At
// most maxStrangers connections that have not proved the key are open, for agentShake each.
func (a *Agent) Serve(ctx context.Context, l net.Listener) error {
	conf, err := agentTLS(true)
	if err != nil {
		return oerr.E("fabric.Serve", oerr.Internal, err)
	}
	stop := context.AfterFunc(ctx, func() { l.Close() })
	defer stop()
	slots := make(chan struct{}, maxAgentConns)
	unproved := newcomers.New(maxStrangers)
	var all sync.WaitGroup
	defer all.Wait()
	for failed := 0; ; {
		c, err := l.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				c.Close()
			}
			return nil
		case err != nil && (failed == acceptTries || errors.Is(err, net.ErrClosed)):
			return oerr.E("fabric.Serve", oerr.Unavailable, err)
		case err != nil: // a stranger who went away, or descriptors that are used up for now
			failed++
			retry.Pause(ctx, acceptPause)
			continue
		}
		failed = 0
		unproved.Add(c)
		all.Go(func() {
			defer c.Close()
			secret := tls.Server(c, conf)
			err := proveKey(ctx, secret, a.key, a.shake, true)
			unproved.Remove(c)
			if err == nil {
				a.serve(ctx, secret, slots)
			}
		})
	}
}

// serve answers one connection that proved the key, or says that there are too many.
func (a *Agent) serve(ctx context.Context, c *tls.Conn, slots chan struct{}) {
	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()
	defer c.Close()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	default:
		var q request
		if c.SetDeadline(time.Now().Add(a.shake)) == nil && readMessage(c, &q) == nil {
			_ = writeMessage(c, reply{Err: fmt.Sprintf("%d checks are under way at this agent: try again when one of them has ended", maxAgentConns)}) // then they are not told
		}
		return
	}
	session := &session{about: &a.answerer}
	defer session.close()
	for ctx.Err() == nil {
		var q request
		if c.SetDeadline(time.Now().Add(agentIdle)) != nil || readMessage(c, &q) != nil {
			return
		}
		if c.SetDeadline(time.Now().Add(agentRequest)) != nil {
			return
		}
		r, there := answerWhileThere(ctx, c, session, q)
		if !there || writeMessage(c, r) != nil {
			return
		}
	}
}

// answerWhileThere answers a question for as long as the coordinator waits, and reports whether it still does. It sends nothing
// before it has the answer: whatever ends a read of the connection ends the question, and a load with it.
func answerWhileThere(ctx context.Context, c *tls.Conn, s *session, q request) (r reply, there bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := c.Read(make([]byte, 1))
		cancel()
		ended <- err
	}()
	body, err := s.answer(ctx, q)
	if r.Body = body; err != nil {
		r = reply{Err: oerr.Message(err)}
	}
	if c.SetReadDeadline(time.Unix(1, 0)) != nil { // ends the read, and leaves the connection as it is
		c.Close()
	}
	return r, errors.Is(<-ended, os.ErrDeadlineExceeded)
}

// agentTLS is TLS 1.3 with a certificate that lives as long as the process and proves nothing: the key does (proveKey).
func agentTLS(server bool) (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true} //nolint:gosec // bound to the key by proveKey
	if !server {
		return conf, nil
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	t := &x509.Certificate{SerialNumber: big.NewInt(now.UnixNano()), Subject: pkix.Name{CommonName: "pfc-check agent"},
		NotBefore: now.Add(-time.Hour), NotAfter: now.Add(certLife)}
	der, err := x509.CreateCertificate(rand.Reader, t, t, &key.PublicKey, key)
	if err != nil {
		return nil, err
	}
	conf.Certificates = []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}
	return conf, nil
}

// proveKey shows each side that the other has the key, on this very TLS connection: HMAC over the connection's exporter,
// so that nobody in between can pass the proof on. The client proves first. All of it has to be over within limit.
func proveKey(ctx context.Context, c *tls.Conn, key []byte, limit time.Duration, server bool) error {
	const label = "EXPORTER-objstore-pfc-check-1"
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { c.NetConn().Close() }) // the proof too ends when ctx does
	defer stop()
	if err := c.HandshakeContext(ctx); err != nil {
		return err
	}
	state := c.ConnectionState()
	bound, err := state.ExportKeyingMaterial(label, nil, sha256.Size)
	if err != nil {
		return err
	}
	proof := func(role string) []byte {
		m := hmac.New(sha256.New, key)
		m.Write([]byte(role))
		m.Write(bound)
		return m.Sum(nil)
	}
	hear := func(role string) error {
		var got [sha256.Size]byte
		if _, err := io.ReadFull(c, got[:]); err != nil {
			return fmt.Errorf("the other side did not prove that it has the key: %w", err)
		}
		if subtle.ConstantTimeCompare(got[:], proof(role)) != 1 {
			return errors.New("the other side has a different key")
		}
		return nil
	}
	if server {
		if err := hear("client"); err != nil {
			return err
		}
		_, err := c.Write(proof("server"))
		return err
	}
	if _, err := c.Write(proof("client")); err != nil {
		return err
	}
	return hear("server")
}

// writeMessage and readMessage move one JSON value with its length in front, 4 bytes in network order.
func writeMessage(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(b) > maxMessage {
		return fmt.Errorf("a message of %d bytes, expected at most %d", len(b), maxMessage)
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint32(make([]byte, 0, len(b)+4), uint32(len(b))), b...))
	return err
}

func readMessage(r io.Reader, v any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxMessage {
		return fmt.Errorf("read a message of %d bytes, expected at most %d", size, maxMessage)
	}
	b, err := io.ReadAll(io.LimitReader(r, int64(size))) // grows with what comes, not with what is announced
	if err != nil {
		return err
	}
	if len(b) != int(size) {
		return io.ErrUnexpectedEOF
	}
	return json.Unmarshal(b, v)
}
