package notify

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"objstore/cluster"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/target"
)

// stored creates the stream if it is missing, and counts its messages.
func stored(t *testing.T, e target.Endpoint) uint64 {
	t.Helper()
	c, err := connectNATS(t.Context(), e)
	wantError(t, err, "")
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	s, err := c.js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"objects"}, MaxMsgSize: 4096})
	wantError(t, err, "")
	return s.CachedInfo().State.Msgs
}

func TestOnlyAStreamAcknowledgesAndNothingIsBuffered(t *testing.T) {
	n, ctx := testcluster.NewNATS(t), t.Context()
	e := target.Endpoint{URL: n.URL, Subject: "objects"}
	b := newBroker(e)
	defer b.close()
	wantError(t, CheckNATS(ctx, e), "connection refused")
	n.Start(t)
	wantError(t, CheckNATS(ctx, e), "JetStream is not enabled")
	n.Process.Kill()
	n.Start(t, n.JetStream())
	wantError(t, CheckNATS(ctx, e), `no JetStream stream takes the subject "objects"`)
	wantError(t, b.publish(ctx, "no stream", nil), "no JetStream stream")

	stored(t, e)
	wantError(t, CheckNATS(ctx, e), "")
	wantError(t, b.publish(ctx, "repeated", nil), "")
	wantError(t, b.publish(ctx, "repeated", nil), "")
	for _, size := range []int{8 << 10, 2 << 20} { // the limits of the stream and of the server
		if err := b.publish(ctx, "large", make([]byte, size)); !errors.Is(err, delivery.ErrInvalid) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}

	n.Process.Kill()
	wantError(t, b.publish(ctx, "while down", nil), "NATS")
	n.Start(t, n.JetStream())
	wantError(t, b.publish(ctx, "after the restart", nil), "")
	if got := stored(t, e); got != 2 {
		t.Errorf("the stream has %d messages, want 2", got)
	}

	silent, err := b.connection(ctx)
	wantError(t, err, "")
	n.Process.Signal(syscall.SIGSTOP)
	for err == nil || errors.Is(err, context.DeadlineExceeded) { // the time may end before the publish
		short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
		err = b.publish(short, "frozen", nil)
		cancel()
	}
	wantError(t, err, "in time")
	if !silent.IsClosed() {
		t.Error("a silent connection stays in use")
	}
	n.Process.Signal(syscall.SIGCONT)
	wantError(t, b.publish(ctx, "frozen", nil), "")

	e.URL = fmt.Sprintf("nats://%s:1,%s", n.Host, n.URL)
	wantError(t, CheckNATS(ctx, e), "")
	e.URL, e.TLS = n.URL, testcluster.NewCertificate(t, n.Host).Transport().TLSClientConfig
	wantError(t, CheckNATS(ctx, e), "secure connection")
}

func TestOnlyASequenceNumberAcknowledges(t *testing.T) {
	n := testcluster.NewNATS(t)
	n.Start(t)
	b := newBroker(target.Endpoint{URL: n.URL, Subject: "objects"})
	defer b.close()
	c, err := b.connection(t.Context())
	wantError(t, err, "")
	_, err = c.Subscribe("objects", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	wantError(t, err, "")
	for ack, want := range map[string]string{
		`{"stream":"S","seq":7}`:                   "",
		`{"stream":"S","seq":7,"duplicate": true}`: "",
		`{"stream":"S","seq":0,"duplicate": true}`: "duplicate window", // 2.10.14 to 2.10.29
		`{"error":{"code":409,"err_code":10158,"description":"duplicate message id is in process"},"stream":"S","seq":0}`: "duplicate window",
		`{"error":{"code":503,"err_code":10077,"description":"maximum messages exceeded"},"stream":"S","seq":0}`:          "maximum messages",
		`{"stream":"S"}`: "has not stored",
		`{"seq":7}`:      "invalid",
		"OK":             "invalid", // a plain subscriber
		"":               "invalid",
	} {
		err := b.publish(t.Context(), "id", []byte(ack))
		wantError(t, err, want)
		if errors.Is(err, delivery.ErrInvalid) {
			t.Errorf("%s lets the event be given up", ack)
		}
	}
}

func TestNATSWithTLSAndPermissions(t *testing.T) {
	n := testcluster.NewNATS(t)
	cert := testcluster.NewCertificate(t, n.Host)
	n.Start(t, n.JetStream(), fmt.Sprintf("tls {cert_file: %q, key_file: %q, timeout: 60}", cert.File, cert.KeyFile),
		`authorization {timeout: 60, users: [{user: admin, password: pw},
			{user: least, password: pw, permissions: {publish: objects, subscribe: "_INBOX.>"}},
			{user: other, password: pw, permissions: {publish: other}}]}`)
	e := target.Endpoint{URL: n.URL, Subject: "objects", User: "admin", Password: "pw"}
	wantError(t, CheckNATS(t.Context(), e), "--ca-file")
	e.TLS = cert.Transport().TLSClientConfig
	stored(t, e)
	for user, want := range map[string]string{"least": "", "other": "Permissions Violation", "nobody": "credentials"} {
		e.User = user
		wantError(t, CheckNATS(t.Context(), e), want)
	}
}

func TestNATSWithATokenOrACredsFile(t *testing.T) {
	const loggedIn = "JetStream is not enabled"
	n := testcluster.NewNATS(t)
	n.Start(t, "authorization {timeout: 60, token: right}")
	wantError(t, CheckNATS(t.Context(), target.Endpoint{URL: n.URL, Subject: "s", Token: "wrong"}), "credentials")
	wantError(t, CheckNATS(t.Context(), target.Endpoint{URL: n.URL, Subject: "s", Token: "right"}), loggedIn)
	n.Process.Kill()

	operator, _ := nkeys.CreateOperator(nkeys.AlgEd25519)
	account, _ := nkeys.CreateAccount(nkeys.AlgEd25519)
	user, _ := nkeys.CreateUser(nkeys.AlgEd25519)
	public := func(k nkeys.KeyPair) string {
		text, _ := k.PublicKey()
		return text
	}
	jwt := func(issuer, subject nkeys.KeyPair, claims string) string {
		encode := base64.RawURLEncoding.EncodeToString
		text := encode([]byte(`{"typ":"JWT","alg":"ed25519-nkey"}`)) + "." +
			encode(fmt.Appendf(nil, `{"iss":%q,"sub":%q,"nats":{"version":2,%s}}`, public(issuer), public(subject), claims))
		signature, _ := issuer.Sign([]byte(text))
		return text + "." + encode(signature)
	}
	const unlimited = `"subs":-1,"data":-1,"payload":-1`
	n.Start(t, "operator: "+jwt(operator, operator, `"type":"operator"`), "resolver: MEMORY", "authorization {timeout: 60}",
		fmt.Sprintf("resolver_preload {%s: %q}", public(account), jwt(operator, account, `"type":"account","limits":{"conn":-1,`+unlimited+"}")))
	seed, _ := user.Seed()
	creds := fmt.Sprintf("-----BEGIN NATS USER JWT-----\n%s\n------END NATS USER JWT------\n\n"+
		"-----BEGIN USER NKEY SEED-----\n%s\n------END USER NKEY SEED------", jwt(account, user, `"type":"user",`+unlimited), seed)
	wantError(t, CheckNATS(t.Context(), target.Endpoint{URL: n.URL, Subject: "s"}), "credentials")
	wantError(t, CheckNATS(t.Context(), target.Endpoint{URL: n.URL, Subject: "s", Creds: cluster.SecretString(creds)}), loggedIn)
}
