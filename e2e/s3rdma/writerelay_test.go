package s3rdma

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"time"

	"objstore/client"
)

const (
	featuresHeader = "x-objstore-features"
	writeIDHeader  = "x-amz-objstore-write-id"
	repeatedHeader = "x-objstore-write-repeated"
)

// exchange is a request to a node, on a connection that outlives the client's.
type exchange struct {
	request *http.Request
	unsent  []byte
	conn    net.Conn
	reader  *bufio.Reader
}

// beginExchange sends all of a request but its last byte. If there is a body, it first waits until
// the node has authorized the request and is reading the body.
func beginExchange(n *node, r *http.Request) (x *exchange, err error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("tcp", n.addr+":9000")
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			conn.Close()
		}
	}()
	_ = conn.SetDeadline(time.Now().Add(hangs))
	x = &exchange{request: r, conn: conn, reader: bufio.NewReader(conn), unsent: []byte("\r\n")}
	fmt.Fprintf(conn, "%s %s HTTP/1.1\r\nHost: %s\r\n", r.Method, r.RequestURI, r.Host)
	if err = r.Header.Write(conn); err != nil || len(body) == 0 {
		return x, err
	}
	fmt.Fprint(conn, "Expect: 100-continue\r\n\r\n")
	const proceed = "HTTP/1.1 100 Continue\r\n\r\n"
	if first, err := x.reader.Peek(len(proceed)); string(first) != proceed {
		x.unsent = nil // the final response has come
		return x, err
	}
	_, _ = x.reader.Discard(len(proceed))
	x.unsent = body[len(body)-1:]
	_, err = conn.Write(body[:len(body)-1])
	return x, err
}

func (x *exchange) sendRest() (err error) {
	if len(x.unsent) > 0 {
		_, err = x.conn.Write(x.unsent)
	}
	x.unsent = nil
	return err
}

func (x *exchange) finish() (answer, error) {
	defer x.conn.Close()
	if err := x.sendRest(); err != nil {
		return answer{}, err
	}
	r, err := http.ReadResponse(x.reader, x.request)
	if err != nil {
		return answer{}, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return answer{status: r.StatusCode, header: r.Header, etag: strings.Trim(r.Header.Get("Etag"), `"`), body: body}, err
}

// writeRelay is a proxy with two endpoints, both of which lead to node 0.
//
// A node that resumes and finds its client gone may drop the request before it commits, which would
// prove nothing. So the relay can hand the first write to the test, with a connection that stays open.
type writeRelay struct {
	strip  string            // removed from requests and responses
	first  *node             // gets the first write, whose response never reaches the client; may be nil
	hold   func(x *exchange) // takes that write; the client's connection breaks when it returns
	writes atomic.Int64
}

// clientBehind starts the relay, and returns a fresh client of it.
func (c *cluster) clientBehind(p *writeRelay, transport client.Transport, repeatWrites bool) *client.Client {
	var endpoints []string
	for range 2 {
		listener, err := net.Listen("tcp", clientAddr+":0")
		c.check(err)
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := p.serve(c.nodes[0], w, r); err != nil {
				http.Error(w, err.Error(), http.StatusBadGateway)
			}
		})
		server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
		server.Start()
		c.t.Cleanup(server.Close)
		endpoints = append(endpoints, server.URL)
	}
	return c.client(0, func(cfg *client.Config) {
		cfg.Endpoint, cfg.RepeatWrites = strings.Join(endpoints, ","), repeatWrites
		cfg.Transport, cfg.HTTPOnly = transport, transport == client.TransportAny
		cfg.SmallPutsOverRDMA, cfg.FastETag = false, true
	})
}

func (p *writeRelay) serve(to *node, w http.ResponseWriter, r *http.Request) error {
	r.Header.Del(p.strip)
	write := r.Method == http.MethodPut || r.Method == http.MethodDelete
	held := write && p.writes.Add(1) == 1 && p.first != nil
	if held {
		to = p.first
	}
	x, err := beginExchange(to, r)
	if err != nil {
		return err
	}
	if held {
		p.hold(x)
		panic(http.ErrAbortHandler)
	}
	a, err := x.finish()
	if err != nil {
		return err
	}
	a.header.Del(p.strip)
	maps.Copy(w.Header(), a.header)
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body)
	return nil
}
