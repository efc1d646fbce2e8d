package membership

import (
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/test/testport"
	"objstore/internal/wire"
)

func TestAJoinerIsAdmittedOnlyIfTheClusterServesAndTheMemberCanConnectToIt(t *testing.T) {
	source, now := stateSource{cluster.NewState()}, time.Now()
	_, err := source.Exec(t.Context(), &cluster.Command{Op: cluster.OpInit, ClusterID: ident.New(), Format: cluster.FormatVersion, Expect: 2,
		AccessKey: "access", Secret: "secret-value", CACert: []byte("cert"), CAKey: []byte("key"), GossipKey: make([]byte, 32)})
	must.Succeed(t, err)
	token, err := cluster.NewJoinToken(t.Context(), source, now, time.Hour, 0)
	must.Succeed(t, err)
	_, csr, err := pki.NewKey()
	must.Succeed(t, err)
	req := pki.NewJoinRequest(token, csr)
	req.Levels = pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest}
	req.Name = "n2"
	req.StartID = ident.New()
	req.Drives = []pki.JoinDrive{{UUID: ident.New(), Path: "/d1", Capacity: 1 << 30}}
	req.Internode = testport.Reserve(t)
	req.S3 = "n2:1"
	req.Admin = "n2:2"
	req.Gossip = "n2:3"
	raw, err := req.Encode()
	must.Succeed(t, err)
	a := NewAdmitter(New(&Identity{}, source.View, nil, slog.New(slog.DiscardHandler)), source, nil, time.Now)

	_, err = a.handleJoin(t.Context(), wire.Peer{}, raw)
	if !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), "upgrade finalize") || !source.View().HasToken(token.Hash(), now) {
		t.Fatalf("at level 1, the join gives %v", err)
	}
	_, err = source.Exec(t.Context(), &cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Serving})
	must.Succeed(t, err)
	_, err = a.handleJoin(t.Context(), wire.Peer{}, raw)
	if !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), req.Internode) || !source.View().HasToken(token.Hash(), now) {
		t.Fatalf("with a closed port, the join gives %v", err)
	}
	stranger := pki.NewJoinRequest(pki.NewToken([]byte("cert")), csr)
	stranger.Internode = req.Internode
	if err := a.checkNewJoin(t.Context(), stranger, now); err != nil {
		t.Errorf("the member connected without a valid token: %v", err)
	}
	port, err := net.Listen("tcp", req.Internode)
	must.Succeed(t, err)
	must.Succeed(t, a.checkNewJoin(t.Context(), req, now))
	must.Succeed(t, port.Close())
}
