package s3

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"

	"objstore/iam"
	"objstore/internal/base/stack"
	"objstore/internal/edge/bucketpin"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

// localName stands for the access key and the address of a LocalReader in logs.
const localName = "(replication)"

// LocalReader is an http.RoundTripper that reads one bucket as a user, without a connection.
//
// Replication must copy only what the author of its rule may read, long after that author's access
// key has been replaced. So its requests carry no signature, but pass every other gate: they are
// authorized, audited and queued like the user's own.
//
// Invariant: the user is named by a context value of a private type, which nothing that arrives
// over the network can set.
type LocalReader struct {
	Handler  http.Handler // from New, with Deps.Authority
	UserID   string       // canonical ID
	Bucket   string
	BucketID ident.ID // another bucket of the same name is never read
	Secure   bool     // the data will travel on by HTTPS

	Origin metadata.RuleOrigin // of the rule; it stands for the reader's address and scheme in policies
}

type localKey struct{}

// RoundTrip serves a path-style GET or HEAD. Closing the body ends the handler, and waits for it.
func (l *LocalReader) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		defer r.Body.Close()
	}
	ctx, cancel := context.WithCancel(context.WithValue(r.Context(), localKey{}, l))
	in := r.Clone(ctx)
	in.Host = ""
	in.RemoteAddr = localName
	in.Body = http.NoBody
	in.ContentLength = 0
	if l.Secure {
		in.TLS = &tls.ConnectionState{}
	}
	pipe := newLocalPipe(ctx, cancel)
	go func() {
		stack.Grow()
		var err error
		defer func() {
			if p := recover(); p != nil { // as net/http does; this is how a handler aborts a body
				err = fmt.Errorf("reading from bucket %s failed, see this node's log: %v", l.Bucket, p)
			}
			pipe.finish(err)
		}()
		l.Handler.ServeHTTP(pipe, in)
	}()
	return pipe.response(r)
}

// localReader returns nil for a client's request.
func (q *request) localReader() *LocalReader {
	l, _ := q.r.Context().Value(localKey{}).(*LocalReader)
	return l
}

// identifyLocal is identify for a LocalReader's request.
func (q *request) identifyLocal(l *LocalReader) error {
	reads := q.r.Method == http.MethodGet || q.r.Method == http.MethodHead
	if !reads || q.bucket != l.Bucket {
		return apierr.Errorf(apierr.AccessDenied, "Replication may only read its source bucket.")
	}
	who, err := q.h.deps.Authority.IdentifyUser(l.UserID)
	if err != nil {
		return err
	}
	q.grant = &auth.Grant{AccessKey: localName, Identity: who, Mode: auth.Unsigned}
	q.access.rule = iam.CopyKeys(l.Origin, l.Secure)
	bucketpin.Pin(q.ctx(), l.Bucket, l.BucketID)
	return q.takeSlot()
}
