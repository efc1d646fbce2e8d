package e2e

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/test/must"
)

// replyLoser forwards TLS connections to a member. While lose is set, it drops the member's reply to a request.
type replyLoser struct {
	addr       string
	lose, lost atomic.Bool
}

func newReplyLoser(t *testing.T, member string) *replyLoser {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	t.Cleanup(func() { l.Close() })
	p := &replyLoser{addr: l.Addr().String()}
	go func() {
		for joiner, err := l.Accept(); err == nil; joiner, err = l.Accept() {
			go p.forward(joiner, member)
		}
	}()
	return p
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

// forward relies on TLS 1.3: the client's second flight follows the server's whole handshake, so what the server sends
// after it is the reply.
func (p *replyLoser) forward(joiner net.Conn, addr string) {
	defer joiner.Close()
	member, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	var answered, asked atomic.Bool
	go func() {
		defer member.Close()
		_, _ = io.Copy(writerFunc(func(b []byte) (int, error) {
			asked.Store(answered.Load())
			return member.Write(b)
		}), joiner)
	}()
	_, _ = io.Copy(writerFunc(func(b []byte) (int, error) {
		answered.Store(true)
		if asked.Load() && p.lose.Load() {
			p.lost.Store(len(b) > 1000 || p.lost.Load()) // certificates, not an error
			return len(b), nil
		}
		return joiner.Write(b)
	}), member)
}

// killBeforeReply starts a join and kills the joiner when the cluster has admitted it. It returns the flags that it used.
func (c *hosts) killBeforeReply(h *host, ip int, token string) []string {
	c.t.Helper()
	p := newReplyLoser(c.t, c.Nodes[0].Internode)
	p.lose.Store(true)
	flags := []string{"--join", p.addr, "--token-file", token}
	c.launch(h, ip, flags...)
	c.await("the reply to "+h.Name, func() error {
		if !p.lost.Load() {
			return errors.New("not sent yet")
		}
		return nil
	})
	h.kill()
	p.lose.Store(false)
	return flags
}

func (c *hosts) wipe(h *host) {
	h.kill()
	h.Data = []string{c.t.TempDir(), c.t.TempDir()}
}

func TestInterruptedFirstStartsFinishAndCertificatesRenew(t *testing.T) {
	t.Parallel()
	c := newHosts(t)
	n1 := c.all[0]
	n2 := c.all[1]
	n3 := c.all[2]
	n4 := c.all[3]

	t.Log("the founder stops between its two identities")
	c.interrupt(n1, "objstore.json", 11, "--bootstrap-expect", "4")
	ca := plannedCA(t, n1.Data[0])
	c.launch(n1, 11, "--bootstrap-expect", "4")
	c.awaitLog(n1, "root secret key: as given in OBJ_ROOT_SECRET_KEY")

	t.Log("a joiner is admitted and loses its folders; the next ones do not wait for it")
	c.killBeforeReply(n2, 12, c.token())
	c.wipe(n2)

	t.Log("a joiner is killed before the reply")
	c.launch(n3, 13, c.killBeforeReply(n3, 13, c.token())...)
	c.awaitLog(n3, "registered in group 0")

	t.Log("a joiner stops between its two folders")
	flags := []string{"--join", n1.Internode, "--token-file", c.token()}
	c.interrupt(n4, "shardstore", 14, flags...)
	c.launch(n4, 14, flags...)
	c.awaitLog(n4, "registered in group 0")

	t.Log("the joiner that lost its folders returns with its name, a new address and a new token")
	c.launch(n2, 22, "--join", n1.Internode, "--token-file", c.token())
	if ids := c.awaitServing(); !slices.Equal(ids, []int{1, 5, 3, 4}) {
		t.Errorf("the nodes have the numbers %v", ids)
	}
	s := newStored(t, c.cluster, "joins")
	c.verify(s, "formed")

	t.Log("one certificate is about to expire, and one expired while its node was off")
	expiries := map[*host]time.Duration{n2: time.Hour, n3: -24 * time.Hour}
	for h, left := range expiries {
		h.kill()
		reissue(t, ca, h.Data, time.Now().Add(left))
	}
	c.launch(n2, 22, "--existing")
	c.launch(n3, 13, "--existing")
	c.awaitServing()
	for h := range expiries {
		c.awaitRenewed(h)
	}
	c.verify(s, "renewed")

	t.Log("a member with data keeps its name; its replacement is killed before the reply")
	c.wipe(n4)
	c.launch(n4, 14, "--join", n1.Internode, "--token-file", c.token())
	c.awaitExit(n4, "objstore cluster token --replace n4")
	c.launch(n4, 14, c.killBeforeReply(n4, 14, c.token("--replace", "n4"))...)
	if ids := c.awaitServing(); !slices.Equal(ids, []int{1, 5, 3, 6}) {
		t.Errorf("after the replacement, the nodes have the numbers %v", ids)
	}
	c.verify(s, "replaced")
}

// awaitRenewed waits until the metric and every data folder show a certificate that lasts for years.
func (c *hosts) awaitRenewed(h *host) {
	c.t.Helper()
	soon := time.Now().AddDate(9, 0, 0)
	c.await("the new certificate of "+h.Name, func() error {
		for _, dir := range h.Data {
			if creds, err := pki.OpenCredentials(dir, nil); err != nil || creds.Expiry().Before(soon) {
				return errors.Join(err, errors.New(dir+" does not have it"))
			}
		}
		expiry, err := nodeMetric(*h.node, `objstore_cluster_certificate_expiry_timestamp_seconds{certificate="node"}`)
		if err != nil || int64(expiry) < soon.Unix() {
			return errors.Join(err, errors.New("the metric does not show it"))
		}
		return nil
	})
}

// plannedCA returns the CA of the test's cluster from its founder's unfinished first start.
func plannedCA(t *testing.T, dir string) *pki.CA {
	t.Helper()
	var founding struct {
		Commands []struct {
			CAKey []byte `json:"ca_key"`
		}
	}
	data := must.ReadFile(t, filepath.Join(dir, "founding.json"))
	must.Succeed(t, json.Unmarshal(data, &founding))
	creds, err := pki.OpenCredentials(dir, nil)
	must.Succeed(t, err)
	key, err := pki.Unseal(creds.SealKey, creds.Cluster, founding.Commands[0].CAKey)
	must.Succeed(t, err)
	ca, err := pki.ParseCA(creds.Cluster, creds.CACert, key)
	must.Succeed(t, err)
	return ca
}

// reissue gives a stopped node a certificate with this expiry.
func reissue(t *testing.T, ca *pki.CA, dirs []string, expiry time.Time) {
	t.Helper()
	creds, err := pki.OpenCredentials(dirs[0], nil)
	must.Succeed(t, err)
	must.Succeed(t, creds.Renew(ca, expiry.Add(-10*365*24*time.Hour)))
	if got := creds.Expiry(); got.Sub(expiry).Abs() > time.Second {
		t.Fatalf("the certificate expires at %s, expected %s", got, expiry)
	}
	for _, dir := range dirs {
		must.Succeed(t, creds.Write(dir))
	}
}
