package firststart

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/config"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/node/internal/storage/folder"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, expected an error with %q", err, text)
	}
}

func newConfig(t *testing.T, name string) Config {
	addr := name + ":1" // never dialled
	return Config{
		Self: cluster.Node{Name: name, S3: addr, Admin: addr, Internode: addr, Gossip: addr, StartID: ident.New()},
		Dirs: []string{t.TempDir(), t.TempDir()}, Expect: 2, Log: slog.New(slog.DiscardHandler),
		Settings: &config.Settings{DriveBallastBytes: 4096, DriveSegmentBytes: 4 << 20},
	}
}

// start does what a starting node does.
func start(ctx context.Context, cfg Config) (*Result, error) {
	set, err := folder.Scan(folder.Options{Dirs: cfg.Dirs, AllowSharedDevice: true})
	if errors.Is(err, folder.ErrInterrupted) {
		return Resume(cfg)
	} else if err != nil {
		return nil, err
	}
	defer set.Close()
	switch {
	case !set.Fresh:
		return &Result{}, nil
	case cfg.Member != "":
		return Join(ctx, cfg)
	}
	return Found(cfg)
}

// member admits joiners over real TLS. Its group 0 is the real state machine without Raft.
type member struct {
	advertised atomic.Value // its internode address, as it tells joiners

	t      *testing.T
	addr   string
	mu     sync.Mutex
	state  *cluster.State
	killed func() // if set, it is called in place of sending the next reply
}

// newMember founds a cluster. With released, it stays at level 1, as if release 0.1 had founded it.
func newMember(t *testing.T, released bool) *member {
	cfg := newConfig(t, "n1")
	cfg.Dirs = cfg.Dirs[:1]
	_, err := Found(cfg)
	must(t, err)
	m := &member{t: t, state: replayFounding(t, cfg.Dirs[0], released)}
	creds, err := pki.OpenCredentials(cfg.Dirs[0], nil)
	must(t, err)
	server, err := wire.NewServer(wire.ServerConfig{Self: 1, TLS: creds.ServerConfig(nil), PeerOf: creds.PeerOf})
	must(t, err)
	handle := func(ctx context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
		req, err := pki.DecodeJoinRequest(raw)
		if err != nil {
			return nil, err
		}
		reply, err := cluster.Admitter{Source: m, Credentials: creds}.Admit(ctx, time.Now(), req)
		if err != nil {
			return nil, err
		}
		if killed := m.swapKilled(nil); killed != nil {
			killed()
			<-ctx.Done()
		}
		return reply.Encode()
	}
	server.Handle(wire.MethodJoin, wire.RoleNone, handle)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	m.addr = l.Addr().String()
	m.advertised.Store(m.addr)
	server.Handle(wire.MethodStanding, wire.RoleNone, StandingHandler(func(ident.Node) Standing { return Standing{Internode: m.advertised.Load().(string)} }))
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { must(t, server.Close()) })
	return m
}

func replayFounding(t *testing.T, dir string, released bool) *cluster.State {
	var founding Founding
	must(t, folder.ReadState(dir, folder.FoundingFile, &founding))
	state := cluster.NewState()
	for _, cmd := range founding.Commands {
		if !released || cmd.Op != cluster.OpRaiseFormat {
			res := state.Apply(cmd)
			must(t, res.Err())
		}
	}
	return state
}

func (m *member) swapKilled(next func()) (previous func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	previous, m.killed = m.killed, next
	return previous
}

func (m *member) View() *cluster.View {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.View()
}

func (m *member) Sync(context.Context) (*cluster.View, error) { return m.View(), nil }

func (m *member) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Apply(cmd), nil
}

// invite points cfg at the member, with a new token.
func (m *member) invite(cfg Config) Config {
	token, err := cluster.NewJoinToken(m.t.Context(), m, time.Now(), time.Hour, 0)
	must(m.t, err)
	cfg.Member, cfg.TokenFile = m.addr, filepath.Join(m.t.TempDir(), "token")
	must(m.t, os.WriteFile(cfg.TokenFile, []byte(token.Text()), 0o600))
	return cfg
}

// loseReply starts a join and stops the joiner after the cluster has admitted it.
func (m *member) loseReply(cfg Config) {
	ctx, kill := context.WithCancel(m.t.Context())
	defer kill()
	m.swapKilled(kill)
	_, err := start(ctx, cfg)
	wantError(m.t, err, "canceled")
}

// checkFormatted compares the folders with the map, which must have no other nodes than 1 to node.
func checkFormatted(t *testing.T, cfg Config, v *cluster.View, node ident.Node) {
	t.Helper()
	for _, dir := range cfg.Dirs {
		_, id, err := folder.Check(dir)
		must(t, err)
		must(t, cluster.CheckAgainstView(dir, id, v))
		creds, err := pki.OpenCredentials(dir, nil)
		must(t, err)
		if id.Node != node || creds.Node != node || id.Format != v.Format || len(v.Nodes) != int(node) || v.Drives[id.Drive].Path != dir {
			t.Errorf("%s: identity %+v and credentials %s in %s at level %d", dir, id, creds, v, v.Format)
		}
		if folder.Has(dir, folder.JoinFile) || folder.Has(dir, folder.PlanFile) {
			t.Errorf("%s still has the request or the plan", dir)
		}
	}
}

// interrupt starts a node whose write of one file fails. That leaves the folders as a kill during the write would.
func interrupt(t *testing.T, cfg Config, dir, file string) {
	t.Helper()
	temp := filepath.Join(dir, file+".tmp")
	must(t, os.MkdirAll(filepath.Join(temp, "obstacle"), 0o700))
	_, err := start(t.Context(), cfg)
	wantError(t, err, temp)
	must(t, os.RemoveAll(temp))
	must(t, os.WriteFile(temp, []byte(`{"half`), 0o600))
}

func TestAJoinFinishesAfterAnInterruptionAtEachWrite(t *testing.T) {
	if testing.Short() {
		t.Skip("formats thirty folders")
	}
	for _, file := range []string{folder.JoinFile, folder.PlanFile, pki.CredentialsFile, "shardstore", cluster.IdentityFile} {
		for i := range 2 {
			t.Run(file, func(t *testing.T) {
				t.Parallel()
				m := newMember(t, false)
				cfg := m.invite(newConfig(t, "n2"))
				interrupt(t, cfg, cfg.Dirs[i], file)
				cfg.Self.StartID = ident.New()
				slices.Reverse(cfg.Dirs)
				_, err := start(t.Context(), cfg)
				must(t, err)
				checkFormatted(t, cfg, m.View(), 2)
			})
		}
	}
}

func TestAFoundingFinishesAfterAnInterruptionAtEachWrite(t *testing.T) {
	for _, at := range []struct {
		dir  int
		file string
	}{{0, folder.PlanFile}, {1, folder.PlanFile}, {1, "shardstore"}, {0, folder.FoundingFile}, {1, folder.RootCredentialFile}, {1, cluster.IdentityFile}} {
		t.Run(at.file, func(t *testing.T) {
			t.Parallel()
			cfg := newConfig(t, "n1")
			interrupt(t, cfg, cfg.Dirs[at.dir], at.file)
			result, err := start(t.Context(), cfg)
			must(t, err)
			v := replayFounding(t, cfg.Dirs[0], false).View()
			checkFormatted(t, cfg, v, 1)
			if v.Format != format.Newest || result.Root == nil || v.Keys[result.Root.AccessKey] == nil {
				t.Errorf("level %d, or the root credential to show is not the cluster's", v.Format)
			}
		})
	}
}

func TestAJoinWhoseReplyWasLostResumes(t *testing.T) {
	for name, next := range map[string]func(*member, Config) Config{
		"the same command": func(_ *member, cfg Config) Config { return cfg },
		"a new token":      (*member).invite,
		"no token file": func(_ *member, cfg Config) Config {
			cfg.TokenFile += ".deleted"
			return cfg
		},
		"another own address": func(_ *member, cfg Config) Config {
			cfg.Self.Internode = "moved:1"
			return cfg
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMember(t, false)
			cfg := m.invite(newConfig(t, "n2"))
			m.loseReply(cfg)
			_, err := start(t.Context(), next(m, cfg))
			must(t, err)
			checkFormatted(t, cfg, m.View(), 2)
		})
	}
}

func TestMistakesDoNotDiscardASavedRequest(t *testing.T) {
	m, other := newMember(t, false), newMember(t, false)
	cfg := m.invite(newConfig(t, "n2"))
	m.loseReply(cfg)
	wrong := cfg
	wrong.Member = ""
	_, err := start(t.Context(), wrong)
	wantError(t, err, "repeat the command with --join")
	wrong.Member = other.addr
	_, err = start(t.Context(), wrong)
	wantError(t, err, "another cluster answers")
	wrong.Member, wrong.Self.Name = m.addr, "typo"
	_, err = start(t.Context(), wrong)
	wantError(t, err, "unknown or used up")
	_, err = start(t.Context(), cfg)
	must(t, err)
	checkFormatted(t, cfg, m.View(), 2)
}

func TestARefusedRequestGivesWayToANewOne(t *testing.T) {
	m := newMember(t, false)
	cfg := m.invite(newConfig(t, "n2"))
	m.loseReply(cfg)
	_, err := m.Exec(t.Context(), &cluster.Command{Op: cluster.OpUpdateNode, RequestID: ident.New(), Node: &cluster.Node{ID: 2, Removed: true}})
	must(t, err)
	_, err = start(t.Context(), cfg)
	wantError(t, err, "objstore cluster token")
	_, err = start(t.Context(), m.invite(cfg))
	must(t, err)
	checkFormatted(t, cfg, m.View(), 3)
}

func TestAPlanIsAppliedOnlyToItsOwnFolders(t *testing.T) {
	cfg, other := newConfig(t, "n1"), newConfig(t, "other")
	_, err := Found(other)
	must(t, err)
	interrupt(t, cfg, cfg.Dirs[1], cluster.IdentityFile)
	fewer := cfg
	fewer.Dirs = cfg.Dirs[:1]
	_, err = start(t.Context(), fewer)
	wantError(t, err, "exactly those folders")

	must(t, os.RemoveAll(cfg.Dirs[1]))
	must(t, os.Mkdir(cfg.Dirs[1], 0o700)) // as if its drive were not mounted
	_, err = start(t.Context(), cfg)
	wantError(t, err, "mount its drive")

	must(t, os.RemoveAll(cfg.Dirs[1]))
	must(t, os.Rename(other.Dirs[0], cfg.Dirs[1]))
	_, err = start(t.Context(), cfg)
	wantError(t, err, "mount the right drive")
}

func TestAStrayPlanDoesNotConcernANodeThatHasRun(t *testing.T) {
	cfg, other := newConfig(t, "n1"), newConfig(t, "other")
	_, err := Found(cfg)
	must(t, err)
	must(t, os.Mkdir(filepath.Join(cfg.Dirs[0], folder.MetaDir), 0o700))
	interrupt(t, other, other.Dirs[1], folder.PlanFile)
	set, err := folder.Scan(folder.Options{Dirs: []string{cfg.Dirs[0], other.Dirs[0]}, Existing: true, AllowSharedDevice: true})
	must(t, err)
	defer set.Close()
	if usable := set.Usable(); len(usable) != 1 || usable[0].Dir != cfg.Dirs[0] {
		t.Errorf("usable folders: %v", usable)
	}
}

func TestASavedTokenIsNotSpentAfterTheTokenFileChanged(t *testing.T) {
	for name, tc := range map[string]struct {
		malformed bool
		refusal   string
	}{
		"a new token":       {},
		"a malformed token": {malformed: true, refusal: "--token-file"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMember(t, false)
			cfg := m.invite(newConfig(t, "n2"))
			interrupt(t, cfg, cfg.Dirs[1], folder.JoinFile) // saved, but never sent
			saved, _ := findJoin(cfg)
			old, err := pki.ParseToken(saved.Token)
			must(t, err)
			corrected := m.invite(cfg)
			if tc.malformed {
				must(t, os.WriteFile(corrected.TokenFile, []byte("half a token"), 0o600))
			}
			_, err = start(t.Context(), corrected)
			if !m.View().HasToken(old.Hash(), time.Now()) {
				t.Fatal("the old token was spent")
			}
			if tc.refusal != "" {
				wantError(t, err, tc.refusal)
				_, err = start(t.Context(), cfg)
			}
			must(t, err)
			checkFormatted(t, cfg, m.View(), 2)
		})
	}
}

func TestAJoinIsRefusedIfTheMemberAdvertisesAnUnreachableAddress(t *testing.T) {
	m := newMember(t, false)
	cfg := m.invite(newConfig(t, "n2"))
	m.advertised.Store(newMember(t, false).addr) // another cluster answers there
	_, err := start(t.Context(), cfg)
	wantError(t, err, "restart that member with --internode")
	m.advertised.Store(strings.Replace(m.addr, "127.0.0.1", "[::ffff:127.0.0.1]", 1))
	_, err = start(t.Context(), cfg) // the token is still unused
	must(t, err)
	checkFormatted(t, cfg, m.View(), 2)
}

func FuzzStandingRequest(f *testing.F) {
	f.Add([]byte{7, 0, 0, 0})
	f.Add([]byte{7})
	handle := StandingHandler(func(n ident.Node) Standing { return Standing{Removed: n == 7, Internode: "n1:1"} })
	f.Fuzz(func(t *testing.T, req []byte) {
		reply, err := handle(t.Context(), wire.Peer{}, req)
		if (err == nil) != (len(req) == 4) || (err == nil && (reply[0] == 1) != (string(req) == "\x07\x00\x00\x00")) {
			t.Fatalf("request %x: reply %x, %v", req, reply, err)
		}
	})
}
