package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

const (
	chaosSettle  = 10 * time.Second // for the nodes to notice a fault, and for the clients to meet it
	chaosBackoff = 3 * time.Second  // of a client after a write of unknown outcome
	chaosCISeed  = 1                // CI always runs the same faults; the soak tries others
)

// episode is a set of faults that overlap, and end together.
type episode struct {
	c   *lan
	rnd *rand.Rand

	undo      []func()
	cutOff    []*machine // need not serve requests
	useless   []*machine // store nothing; includes cutOff
	taken     []*machine // have a fault of their drive or process
	suspended *machine   // answers nothing, so asking it would only cost a timeout
	aborted   string     // the drive that needs a new mount, if any
	steps     []string   // the advised commands that were run
}

// pick returns some different running machines. It avoids those that are cut off, where a second
// fault would have no effect.
func (e *episode) pick(count int, except ...*machine) []*machine {
	all := e.c.running(slices.Concat(except, e.cutOff)...)
	if len(all) < count {
		all = e.c.running(except...)
	}
	e.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:count]
}

// take is pick for a fault of a drive or process. A machine gets only one of those: a frozen drive
// cannot be filled, for example, nor its process killed.
func (e *episode) take() *machine {
	m := e.pick(1, e.taken...)[0]
	e.taken = append(e.taken, m)
	return m
}

func (e *episode) describe(format string, args ...any) {
	e.c.tb.Logf("%s: %s", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (e *episode) loseDrive(m *machine) {
	if !slices.Contains(e.useless, m) {
		e.useless = append(e.useless, m)
	}
}

func (e *episode) loseNode(m *machine) {
	e.cutOff = append(e.cutOff, m)
	e.loseDrive(m)
}

// networkFaults returns one function for each kind of fault of the network.
func networkFaults() []func(*episode) {
	return []func(*episode){
		func(e *episode) {
			side := e.pick(1 + e.rnd.IntN(2))
			e.c.partition(side...)
			for _, m := range side {
				e.describe("%s is in a minority partition", m.Name)
				e.loseNode(m)
			}
		},
		func(e *episode) {
			ends := e.pick(2)
			e.c.cutLink(ends[0], ends[1])
			e.describe("the link between %s and %s is cut", ends[0].Name, ends[1].Name)
		},
		func(e *episode) {
			ends, size := e.pick(2), e.rnd.IntN(2)*1000
			e.c.block(ends[0], ends[1], testcluster.Cut{LargerThan: size})
			e.describe("packets of more than %d bytes from %s to %s are dropped", size, ends[0].Name, ends[1].Name)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			for _, other := range e.c.all {
				if other != m {
					e.c.block(other, m, testcluster.Cut{})
				}
			}
			e.describe("%s receives nothing", m.Name)
			e.loseNode(m)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			e.c.closePort(m, internodePort)
			e.describe("the internode port of %s is closed", m.Name)
			e.loseNode(m)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			e.c.closePort(m, gossipPort)
			e.describe("the gossip port of %s is closed", m.Name)
		},
		func(e *episode) {
			m, percent := e.pick(1)[0], 5+e.rnd.IntN(26)
			e.c.losePackets(m, percent)
			e.describe("%s loses %d %% of its packets", m.Name, percent)
			e.loseNode(m)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			e.c.loseLargePackets(m)
			e.describe("%s loses its large packets", m.Name)
			e.loseNode(m)
		},
	}
}

// machineFaults returns one function for each kind of fault of a drive or process.
func machineFaults() []func(*episode) {
	return []func(*episode){
		func(e *episode) {
			for range []int{1, len(e.c.all) - 1}[e.rnd.IntN(2)] { // one drive, or shared storage
				m := e.take()
				e.undo = append(e.undo, e.c.freeze(m.Data[0]))
				e.describe("the drive of %s is frozen", m.Name)
				e.loseNode(m)
			}
		},
		func(e *episode) {
			m := e.take()
			process := m.server.Process
			resume := sync.OnceFunc(func() { process.Signal(syscall.SIGCONT) })
			e.c.tb.Cleanup(resume)
			process.Signal(syscall.SIGSTOP)
			e.undo = append(e.undo, resume)
			e.describe("%s is suspended", m.Name)
			e.loseNode(m)
			e.suspended = m
		},
		func(e *episode) {
			m := e.take()
			e.undo = append(e.undo, e.c.slowDrive(m.Data[0]))
			e.describe("the drive of %s is slow", m.Name)
			e.loseDrive(m)
		},
		func(e *episode) {
			m := e.take()
			e.c.abortDrive(m.Data[0])
			e.describe("the drive of %s is read-only", m.Name)
			e.loseDrive(m)
			e.aborted = m.Data[0]
		},
		func(e *episode) {
			m := e.take()
			e.undo = append(e.undo, e.c.fillDrive(m.Data[0]))
			e.describe("the drive of %s is full", m.Name)
			e.loseDrive(m)
		},
		func(e *episode) {
			m := e.take()
			m.crash()
			if e.rnd.IntN(2) == 0 {
				e.c.boot(m)
				e.describe("%s is killed and restarted", m.Name)
				return
			}
			e.undo = append(e.undo, func() { e.c.boot(m) })
			e.describe("%s is killed", m.Name)
			e.loseNode(m)
		},
	}
}

// Faults of the network, of drives and of processes come two at a time, in a seeded order. Whatever
// they are, histories are linearizable, no acknowledged version is lost, and no node says HEALTHY
// while requests keep failing. As long as they cost only one node, all others serve every request.
// Afterwards the cluster becomes healthy: by itself, or after a read-only drive by the advised steps.
func TestMixedFaultsLoseNothingAndStatusTellsTheTruth(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	rounds, chosen := testcluster.SoakSize(1, 10), uint64(chaosCISeed)
	if rounds > 1 || os.Getenv("E2E_SEED") != "" {
		chosen = testrand.Seed(t)
	}
	rnd := rand.New(rand.NewPCG(chosen, 0))
	c := startLAN(t, lanOptions{nodes: 5, ext4: true, driveBytes: testcluster.SoakSize[int64](384<<20, 1<<30),
		env: []string{testcluster.MasterKey(t), fmt.Sprint("OBJ_DRIVE_STUCK_TIMEOUT=", chaosSettle/2), "OBJ_META_LEADER_LEASE=on"}})
	l := c.newLedger(4)
	l.encrypt(c.all[0], l.buckets[0], "AES256")
	l.encrypt(c.all[0], l.buckets[1], "aws:kms")
	for range rounds { // each has every kind of fault once
		faults := slices.Concat(networkFaults(), machineFaults())
		rnd.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for pair := range slices.Chunk(faults, 2) {
			runEpisode(t, &episode{c: c, rnd: rnd}, l, pair)
			if t.Failed() {
				return
			}
		}
	}
	l.verify(c.all...)
	c.must(c.servers.Stop())
	c.expectNoSecretOnDrives(t)
}

func runEpisode(t *testing.T, e *episode, l *ledger, faults []func(*episode)) {
	c := e.c
	historySeed := e.rnd.Uint64()
	checkHistory := c.startHistory(t, c.Nodes, fmt.Sprintf("linear-%x", historySeed), historySeed, chaosBackoff)
	stopLoad := l.load(c.all...)
	for i, fault := range faults {
		if i > 0 && len(e.useless) <= 1 && e.rnd.IntN(2) == 0 { // else they begin together
			l.awaitServing(c.running(e.cutOff...)...)
		}
		fault(e)
	}
	retry.Pause(t.Context(), chaosSettle)
	checkStatusAgainstRequests(t, c, l, c.running(e.suspended))
	if len(e.useless) <= 1 {
		l.awaitServing(c.running(e.cutOff...)...)
	}
	c.heal()
	for _, undo := range e.undo {
		undo()
	}
	e.followAdvice("the drives to be mounted", func(*admin.Info) bool { return e.aborted == "" })
	l.awaitServing(c.all...)
	stopLoad()
	checkHistory()
	// Until its shards are repaired, an object may not survive the next faults.
	e.followAdvice("a healthy cluster", func(info *admin.Info) bool {
		return info.Health.Status == admin.HealthHealthy &&
			!slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.State != "active" })
	})
}

// followAdvice takes the steps that status demands, until each node's status has passed done. Only
// a read-only drive may need any.
func (e *episode) followAdvice(what string, done func(*admin.Info) bool) {
	for _, via := range e.c.all {
		e.c.awaitStatus(via, what, func(info *admin.Info) bool {
			for _, command := range demandedCommands(info) {
				switch {
				case slices.Contains(e.steps, command): // the node has not noticed yet
					continue
				case command == "umount --lazy "+e.aborted:
					e.c.unmountDrive(e.aborted)
				case command == "mount "+e.aborted:
					e.c.mountDrive(e.aborted)
					e.aborted = ""
				default:
					e.c.tb.Fatalf("%s demands a needless step, %s: %+v", via.Name, command, info.Health.All())
				}
				e.describe("as advised: %s", command)
				e.steps = append(e.steps, command)
			}
			return done(info)
		})
	}
}

// demandedCommands returns the commands that status advises for faults without a condition. It
// omits those that only show something.
func demandedCommands(info *admin.Info) (commands []string) {
	for _, f := range info.Health.All() {
		for _, s := range f.Steps {
			if (!f.Notice() || f.Kind == admin.KindUnneeded) && s.Command != "" && !conditionalStep.MatchString(s.Text) && !showingCommand.MatchString(s.Command) {
				commands = append(commands, s.Command)
			}
		}
	}
	return commands
}

var (
	conditionalStep = regexp.MustCompile(`(^|\. )(If|Only if|Or|Otherwise|To)\b`)
	showingCommand  = regexp.MustCompile(`^objstore admin (info|lost|\w+ status)\b`)
)

// checkStatusAgainstRequests fails if a node says HEALTHY between two rounds of requests that fail.
func checkStatusAgainstRequests(t *testing.T, c *lan, l *ledger, nodes []*machine) {
	before := l.round(nodes...)
	if before == nil {
		t.Log("all requests succeed")
		return
	}
	verdicts := make([]admin.HealthStatus, len(nodes))
	var asked sync.WaitGroup
	for i, m := range nodes {
		asked.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), ledgerTimeout)
			defer cancel()
			verdicts[i] = "no answer"
			if info, err := c.info(ctx, m); err == nil {
				verdicts[i] = info.Health.Status
			}
		})
	}
	asked.Wait()
	t.Logf("requests fail, and the running nodes say %q", verdicts)
	if i := slices.Index(verdicts, admin.HealthHealthy); i >= 0 {
		if after := l.round(nodes...); after != nil {
			t.Errorf("%s says HEALTHY while requests keep failing:\n%v\n%v", nodes[i].Name, before, after)
		}
	}
}
