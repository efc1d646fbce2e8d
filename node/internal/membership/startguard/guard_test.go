package startguard

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/base/claim"
	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/node/internal/storage/folder"
)

func TestARestartInPlaceNeedsNoPeer(t *testing.T) {
	n1, n2, n3 := startAll(t)
	n1.stop()
	n2.stop()
	n3.stop()
	rebooted := n1.copied().start().joined()       // the same address, and another lock
	n2 = n2.readdressed().start().joined(rebooted) // the same lock, and another address
	if rebooted.inventories.Load()+n2.inventories.Load() > 0 {
		t.Error("a restart has begun an inventory")
	}
}

// The original has its predecessor's lock, and the copy its address.
func TestACopyAtTheOldAddressYieldsToTheReaddressedNode(t *testing.T) {
	n1, n2, n3 := startAll(t)
	n3.stop()
	copied := n3.copied()
	n3 = n3.readdressed().start().joined(n1, n2)
	for range 3 { // each start raises its count
		twin := copied.start()
		testwait.Until(t, "one to end", func() bool { return closed(twin.ended) || closed(n3.ended) })
		n3.joined(n1, n2)
		twin.wantEnd(TwinError{Name: "n3", Address: n3.addr})
		twin.stop()
	}
}

func TestAReaddressedNodeYieldsToItsCopyAtTheOldAddress(t *testing.T) {
	n1, n2, n3 := startAll(t)
	n3.stop()
	twin := n3.copied().start().joined(n1, n2)
	readdressed := n3.readdressed()
	for range 3 {
		late := readdressed.start()
		testwait.Until(t, "one to end", func() bool { return closed(twin.ended) || closed(late.ended) })
		twin.joined(n1, n2)
		late.wantEnd(TwinError{Name: "n3", Address: twin.addr})
		late.stop()
	}

	t.Log("its lock does not show that the copy has ended, so it makes a claim")
	twin.stop()
	back := readdressed.start().joined(n1, n2)
	testwait.Until(t, "an inventory", func() bool { return back.inventories.Load() > 0 })
}

func TestAReaddressedNodeCannotOutrankAClaimThatItMissed(t *testing.T) {
	n1, n2, n3 := startAll(t)
	n3.stop()
	moved := n3.copied().readdressed().start().joined(n1, n2)
	for _, p := range []*process{n1, n2, moved} {
		p.stop()
	}
	for range 2 {
		n3 = n3.readdressed().start().joined()
		n3.stop()
	}
	if n1 = n1.start().joined(); n1.guard.accept(3, n3.guard.lastOwn()) == nil {
		t.Error("a peer accepts the outdated folders")
	}
}

func TestACopyYieldsToTheRunningNode(t *testing.T) {
	n1, n2, n3 := startAll(t)
	twin := n3.copied().readdressed().start()
	twin.wantEnd(TwinError{Name: "n3", Address: n3.addr})
	if twin.isReady() || twin.ping(1) == nil {
		t.Error("the copy has acted as the node")
	}
	n3.joined(n1, n2)
	seen := slices.Concat(n1.guard.Twins(), n2.guard.Twins(), n3.guard.Twins())
	if len(seen) == 0 || seen[0].Node != 3 || seen[0].Refused != twin.addr || seen[0].Running != n3.addr {
		t.Errorf("the nodes have seen %+v", seen)
	}
}

func TestAClaimEndsTheOpenConnectionsOfTheEarlierProcess(t *testing.T) {
	n1, n2, n3 := startAll(t)
	must(t, n3.listener.Close()) // it answers no probe, but keeps its connections
	twin := n3.copied().readdressed().start()
	testwait.Until(t, "the claim", twin.isReady)
	if n3.ping(1) == nil || n3.ping(2) == nil || n1.ping(3) == nil {
		t.Error("the earlier process still talks to a peer")
	}
	twin.joined(n1, n2)
	n3.wantEnd(TwinError{Name: "n3", Address: twin.addr, Superseded: true})
	testwait.Until(t, "the inventories", func() bool { return twin.inventories.Load() >= 2 })

	t.Log("a peer remembers the claim, and the earlier folders cannot start beside their successor")
	n1.stop()
	n1 = n1.start().joined()
	if n3.ping(1) == nil {
		t.Error("the restarted peer accepts the earlier process")
	}
	n3.stop()
	n3 = n3.start()
	n3.wantEnd(TwinError{Name: "n3", Address: twin.addr})
	n3.stop()

	t.Log("they can take the node back when the successor has stopped")
	twin.stop()
	back := n3.start().joined(n1, n2)
	testwait.Until(t, "an inventory", func() bool { return back.inventories.Load() > 0 })
}

func TestAClaimWaitsForAPeer(t *testing.T) {
	for name, fault := range map[string]func(*process) (mend func() *process){
		"that is down": func(p *process) func() *process {
			p.stop()
			return func() *process { return p.start() }
		},
		"that cannot store it": func(p *process) func() *process {
			p.full.Store(true)
			return func() *process {
				p.full.Store(false)
				return p
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			n1, n2, n3 := startAll(t)
			n3.stop()
			mend := fault(n2)
			moved := n3.copied().readdressed().start()
			testwait.Until(t, "the warning", func() bool { return moved.waiting.Load() || moved.isReady() })
			if moved.isReady() || moved.ping(1) == nil {
				t.Fatal("it acts as the node")
			}
			moved.stop()
			if moved = moved.start(); moved.ping(1) == nil {
				t.Fatal("a restart has completed the claim")
			}
			moved.joined(n1, mend())
		})
	}
}

func TestTheOperatorCanVouchForAMove(t *testing.T) {
	n1, n2, n3 := startAll(t)
	n2.stop()
	vouch := func(c *Config) { c.Moved = true }
	n3.copied().readdressed().start(vouch).wantEnd(TwinError{Name: "n3", Address: n3.addr})
	n3.stop()
	moved := n3.copied().readdressed().start(vouch).joined(n1)
	testwait.Until(t, "the claim's inventories", func() bool { return moved.inventories.Load() == 2 })
	moved.joined(n2.start())
	testwait.Until(t, "an inventory after the absent peer is back", func() bool { return moved.inventories.Load() == 3 })
}

func TestAllNodesMoveAtOnce(t *testing.T) {
	n1, n2, n3 := startAll(t)
	var sites []site
	for _, p := range []*process{n1, n2, n3} {
		p.stop()
		sites = append(sites, p.copied().readdressed())
	}
	join := func(c *Config) { c.Member = sites[2].addr }
	for _, p := range []*process{sites[0].start(join), sites[1].start(join), sites[2].start()} {
		p.joined()
	}
}

// Only n1 knows the starts that the restored folders lack.
func TestFoldersThatWereRestoredInPlaceStart(t *testing.T) {
	for name, c := range map[string]struct{ rebooted, clockSetBack, peerIsLate bool }{
		"after a reboot":                    {rebooted: true, peerIsLate: true},
		"after the clock was set back":      {clockSetBack: true, peerIsLate: true},
		"after both, if the peer is up now": {rebooted: true, clockSetBack: true},
	} {
		t.Run(name, func(t *testing.T) {
			n1, n2, n3 := startAll(t)
			n2.stop()
			n3.stop()
			snapshot := load([]string{n3.dir})
			clock := func(hours int) func(*Config) {
				return func(cfg *Config) {
					cfg.Now = func() time.Time { return time.Now().Add(time.Duration(hours) * time.Hour) }
				}
			}
			for range 2 {
				n3.start(clock(1)).joined(n1).stop()
			}
			must(t, folder.WriteState(n3.dir, folder.ClaimsFile, snapshot))
			site, now := n3.site, clock(2)
			if c.rebooted {
				site = site.copied()
			}
			if c.clockSetBack {
				now = clock(0)
			}
			if !c.peerIsLate {
				site.start(now).joined(n1)
				return
			}
			n1.stop()
			restored := site.start(now).joined()
			testwait.Until(t, "the survey to end", restored.watching.Load)
			n1 = n1.start()
			restored.joined(n1)
			if len(n1.guard.Twins()) > 0 {
				t.Errorf("the peer reports %+v", n1.guard.Twins())
			}
		})
	}
}

func TestOfTwoCopiesThatStartAtOnceOneRemains(t *testing.T) {
	n1, n2, n3 := startAll(t)
	n3.stop()
	a, b := n3.copied().readdressed().start(), n3.copied().readdressed().start()
	testwait.Until(t, "one to end", func() bool { return closed(a.ended) || closed(b.ended) })
	if closed(a.ended) {
		a, b = b, a
	}
	b.stop()
	a.joined(n1, n2)
}

func TestPartnersAreTheMembersOfSharedGroups(t *testing.T) {
	v := &cluster.View{Groups: map[ident.Group]*cluster.Group{
		0: {Replicas: []cluster.Replica{{Node: 1}, {Node: 2, Learner: true}, {Node: 9, Learner: true}}},
		1: {Replicas: []cluster.Replica{{Node: 3}, {Node: 4, Learner: true}, {Node: 9, Learner: true}}},
		2: {Replicas: []cluster.Replica{{Node: 5}, {Node: 6}}},
	}}
	if got := partners(v, 9); !slices.Equal(got, []ident.Node{1, 3, 4, 9}) {
		t.Errorf("got %v", got)
	}
}

func FuzzDecode(f *testing.F) {
	s := claim.Start{ID: ident.New(), Address: "a:1"}.Takeover(claim.Start{})
	for _, v := range []any{request{Op: opClaim, Start: s}, reply{Self: s, Known: s, Partners: []ident.Node{1}, Addresses: map[ident.Node]string{1: "b:1"}}} {
		data, err := json.Marshal(v)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := decodeRequest(data); err == nil && r.Start.ID.IsZero() {
			t.Errorf("accepted %+v", r)
		}
		if r, err := decodeReply(data); err == nil && (r.Self.ID.IsZero() || len(r.Addresses) > cluster.MaxNodes) {
			t.Errorf("accepted %+v", r)
		}
	})
}

func TestPeersDoNotPassOnTheAddressOfATwin(t *testing.T) {
	n1, _, n3 := startAll(t)
	twin := claim.Start{ID: ident.New(), Address: n3.readdressed().addr}
	survey := func() {
		req, err := json.Marshal(request{Op: opSurvey, Start: twin})
		must(t, err)
		_, err = n1.guard.handle(t.Context(), wire.Peer{Node: 3}, req)
		must(t, err)
	}
	survey()
	if n1.guard.addresses()[3] == twin.Address {
		t.Error("a refused twin has replaced the node's address")
	}

	t.Log("a peer that cannot probe the original corrects the address at the original's next call")
	must(t, n3.listener.Close())
	survey()
	testwait.Until(t, "the original's address", func() bool { return n1.guard.addresses()[3] == n3.addr })
}

func TestFoldersWithoutStartsOrAMapAskTheirPeers(t *testing.T) {
	n1, n2, n3 := startAll(t)
	twin := n3.copied().readdressed().blank().start()
	testwait.Until(t, "the copy to end or act", func() bool { return closed(twin.ended) || twin.isReady() })
	if twin.isReady() {
		t.Fatal("the copy acts as the node beside the original")
	}
	twin.wantEnd(TwinError{Name: "n3", Address: n3.addr})
	n3.joined(n1, n2)

	t.Log("at the node's address, one peer's answer is enough")
	n2.stop()
	n3.stop()
	n3 = n3.blank().start().joined(n1)
	n3.stop()
	if n3.guard.lastOwn().Claim != 0 {
		t.Error("a restart has made a claim")
	}

	t.Log("at another address, they make a claim")
	n2 = n2.start().joined(n1)
	if moved := n3.copied().readdressed().blank().start().joined(n1, n2); moved.guard.lastOwn().Claim != 1 {
		t.Error("a move has counted as a restart")
	}
}

func TestFoldersWithoutStartsOrAMapWaitForAnAnswer(t *testing.T) {
	t.Parallel()
	sites := newSites(t, 3)
	n1 := sites[0].blank().start()
	testwait.Until(t, "the warning", func() bool { return n1.waiting.Load() || n1.isReady() })
	if n1.isReady() {
		t.Fatal("it acts as the node")
	}
	n1.joined(sites[1].blank().start().joined())
	newSites(t, 1)[0].blank().start().joined()
}

func TestARestartContinuesTheInventoriesOfAClaim(t *testing.T) {
	for name, c := range map[string]struct {
		settle    time.Duration
		slowDrive bool
		before    int32 // inventories
	}{
		"that are not due":            {settle: time.Hour, before: 1},
		"that a drive has not stored": {slowDrive: true, before: 2},
	} {
		t.Run(name, func(t *testing.T) {
			n1, n2, n3 := startAll(t)
			n3.stop()
			site := n3.copied().readdressed()
			site.slowDrive = c.slowDrive
			moved := site.start(func(cfg *Config) { cfg.Settle = c.settle }).joined(n1, n2)
			testwait.Until(t, "the claim's inventories", func() bool { return moved.inventories.Load() == c.before })
			moved.stop()
			site.slowDrive = false
			moved = site.start().joined(n1, n2)
			testwait.Until(t, "the inventories after the restart", func() bool { return moved.inventories.Load() == 2 })
			testwait.Until(t, "nothing to be pending", func() bool { return !load([]string{site.dir}).Inventory })
		})
	}
}

func TestARestartRemembersThePeersThatMissedAClaim(t *testing.T) {
	n1, n2, n3 := startAll(t)
	n2.stop()
	n3.stop()
	moved := n3.copied().readdressed().start(func(c *Config) { c.Moved = true }).joined(n1)
	testwait.Until(t, "the claim's inventories", func() bool { return !load([]string{moved.dir}).Inventory })
	moved.stop()
	moved = moved.start().joined(n1, n2.start())
	testwait.Until(t, "an inventory after the absent peer is back", func() bool { return moved.inventories.Load() == 1 })
}

func TestPendingWorkComesFromTheFoldersWithTheNewestStart(t *testing.T) {
	var dirs []string
	for _, file := range []saved{
		{Own: claim.Start{Count: 1}, pending: pending{Unaware: []ident.Node{1}}},
		{Own: claim.Start{Count: 2}, pending: pending{Inventory: true, Unaware: []ident.Node{2, 3}}},
		{Own: claim.Start{Count: 2}, pending: pending{Unaware: []ident.Node{3}}},
	} {
		dirs = append(dirs, t.TempDir())
		must(t, folder.WriteState(dirs[len(dirs)-1], folder.ClaimsFile, file))
	}
	for range 2 {
		if got := load(dirs); !got.Inventory || !slices.Equal(got.Unaware, []ident.Node{2, 3}) {
			t.Errorf("got %+v", got.pending)
		}
		slices.Reverse(dirs)
	}
}

func TestAJoinTargetThatStartsLateLearnsTheNewAddresses(t *testing.T) {
	t.Parallel()
	sites := newSites(t, 2)
	n1, n2 := sites[0].start(), sites[1].start()
	n1.joined(n2)
	n2.joined(n1)
	n1.stop()
	n2.stop()

	target, early := sites[0].copied().readdressed(), sites[1].readdressed()
	early.noLeader = true
	n2 = early.start(func(c *Config) { c.Member = target.addr })
	testwait.Until(t, "the survey to miss the target", n2.watching.Load)
	testwait.Until(t, "the target's claim to be accepted", target.start().isReady)
}
