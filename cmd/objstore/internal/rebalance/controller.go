package rebalance

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/retry"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/placement"
)

// The delays shrink with a short OBJ_REBUILD_AFTER.
const (
	checkInterval  = 250 * time.Millisecond // between two looks at the map
	surveyInterval = 5 * time.Second        // between two passes while the map does not change
	noteDelay      = 10 * time.Second       // a shorter outage is not recorded
	confirmDelay   = time.Minute            // that a leader must see an outage itself, whatever the map records
	returnDelay    = 30 * time.Second       // that a drive must work before it is in again
	settleDelay    = 10 * time.Second       // after a drive appears, so that drives that join together share one plan

	passTimeout      = 30 * time.Second
	planShare        = 10  // planning takes one part in so many of the time
	drivesPerCommand = 512 // keeps a command within cluster.MaxCommandSize
	pgsPerCommand    = 512 // likewise
)

// Config is what a Controller needs.
type Config struct {
	Source  cluster.Source
	Survey  func(context.Context, *cluster.View) Survey
	Leading func() bool   // whether this node leads group 0
	After   time.Duration // OBJ_REBUILD_AFTER
	Log     *slog.Logger
	Now     func() time.Time // nil is time.Now
}

// Controller marks drives as out and in, adds placement groups and starts moves. Every node runs one, and it works only on
// the leader of group 0. A former leader does no harm, because a plan is refused once the map has changed.
type Controller struct {
	cfg     Config
	seen    map[ident.Drive]sighting
	holds   []string      // the messages that were last logged
	planned time.Duration // how long the last plan took
}

// sighting is a drive's condition, and since when this leader has seen it.
type sighting struct {
	incarnation ident.Incarnation
	works       bool
	since       time.Time
}

// NewController returns a controller. Run starts it.
func NewController(cfg Config) *Controller {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Controller{cfg: cfg}
}

// delay returns d, or half of OBJ_REBUILD_AFTER if that is shorter.
func (c *Controller) delay(d time.Duration) time.Duration {
	if c.cfg.After == 0 {
		return d
	}
	return min(d, c.cfg.After/2)
}

// Run makes passes until ctx ends.
func (c *Controller) Run(ctx context.Context) {
	var last time.Time
	var index uint64
	for retry.Pause(ctx, max(checkInterval, planShare*c.planned)) {
		v := c.cfg.Source.View()
		if !c.cfg.Leading() {
			c.seen, c.holds, c.planned = nil, nil, 0
			continue
		}
		interval := c.delay(surveyInterval)
		if v.Index != index {
			interval = min(interval, time.Second)
		}
		if !v.Formed || v.Format < format.Moves || time.Since(last) < interval {
			continue
		}
		if err := c.Pass(ctx); err != nil && ctx.Err() == nil {
			level := slog.LevelWarn
			if retry.Transient(err) || outdated(err) {
				level = slog.LevelDebug
			}
			c.cfg.Log.Log(ctx, level, "cannot update the placement of data; retrying", "error", err)
		}
		last, index = time.Now(), v.Index
	}
}

// Pass surveys the drives and proposes what is due. It is called from one goroutine.
func (c *Controller) Pass(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	v, err := c.cfg.Source.Sync(ctx)
	if err != nil {
		c.seen = nil // a node that is cut off learns nothing about the others
		return err
	}
	survey := c.cfg.Survey(ctx, v)
	now := c.cfg.Now()
	c.observe(v, survey, now)
	if err := c.recordHealth(ctx, v, survey, now); err != nil {
		return err
	}
	v = c.cfg.Source.View()
	began := time.Now()
	a := Assess(v, survey, c.cfg.After, now)
	c.logHolds(a.Holds)
	if a.Input.Balance && !c.settled(v, now) && len(a.Plan.Moves) > 0 {
		a.Input.Balance = false
		a.Plan = placement.Plan(a.Input)
	}
	c.planned = time.Since(began)
	if len(a.Plan.Moves) > 0 {
		return c.start(ctx, v, a.Plan.Moves)
	}
	if !a.Input.Balance || !c.settled(v, now) || v.Recovering() {
		return nil
	}
	pgs, err := placement.NewPGs(a.Input, v.Profile)
	if err != nil || len(pgs) == 0 {
		return nil //nolint:nilerr // the profile does not fit the working drives; the present placement groups keep serving
	}
	c.cfg.Log.Info("adding placement groups, because the cluster has grown", "count", len(pgs))
	return AddPGs(ctx, c.cfg.Source, pgs)
}

func (c *Controller) observe(v *cluster.View, survey Survey, now time.Time) {
	seen := make(map[ident.Drive]sighting, len(v.Drives))
	for id, d := range v.Drives {
		s, ok := c.seen[id]
		if !ok || s.works != survey.works(d) || s.incarnation != d.Incarnation {
			s = sighting{d.Incarnation, survey.works(d), now}
		}
		seen[id] = s
	}
	c.seen = seen
}

// settled reports whether no drive has appeared or stopped lately.
func (c *Controller) settled(v *cluster.View, now time.Time) bool {
	for id := range v.Drives {
		if s, ok := c.seen[id]; !ok || now.Sub(s.since) < c.delay(settleDelay) {
			return false
		}
	}
	return true
}

// recordHealth stores outages in the map, so that a new leader does not begin the wait again.
func (c *Controller) recordHealth(ctx context.Context, v *cluster.View, survey Survey, now time.Time) error {
	due := map[ident.Drive]bool{}
	list, _ := waiting(v, survey, c.cfg.After, now)
	for _, w := range list {
		due[w.Drive] = !w.Held && !w.Due.After(now)
	}
	var changed []cluster.Drive
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		d := v.Drives[id]
		if next := c.judge(d, due[id], now); d.State != cluster.DriveRemoved && (next.DownSince != d.DownSince || next.Out != d.Out) {
			changed = append(changed, next)
		}
	}
	for drives := range slices.Chunk(changed, drivesPerCommand) {
		if _, err := c.cfg.Source.Exec(ctx, &cluster.Command{Op: cluster.OpDriveHealth, RequestID: ident.New(), Drives: drives}); err != nil {
			return err
		}
		for _, next := range drives {
			switch d := v.Drives[next.ID]; {
			case next.Out && !d.Out:
				c.cfg.Log.Warn("a drive is out; its data will be rebuilt on other drives", "drive", d.ID, "node", v.Nodes[d.Node].Name)
			case d.Out && !next.Out:
				c.cfg.Log.Info("a drive that was out works again", "drive", d.ID, "node", v.Nodes[d.Node].Name)
			}
		}
	}
	return nil
}

// judge returns the health that the map should record for a drive. due means that its wait is over and nothing holds it.
func (c *Controller) judge(d *cluster.Drive, due bool, now time.Time) cluster.Drive {
	next := cluster.Drive{ID: d.ID, Incarnation: d.Incarnation, DownSince: d.DownSince, Out: d.Out}
	s := c.seen[d.ID]
	lasted, fenced := now.Sub(s.since), d.State == cluster.DriveFenced
	if s.works {
		if !d.Out || lasted >= c.delay(returnDelay) {
			next.DownSince, next.Out = 0, false
		}
		return next
	}
	if (d.DownSince == 0 || d.DownSince > now.UnixMilli()) && (fenced || lasted >= c.delay(noteDelay)) {
		next.DownSince = now.Add(-lasted).UnixMilli()
	}
	next.Out = d.Out || due && (fenced || lasted >= c.delay(confirmDelay))
	return next
}

func (c *Controller) logHolds(holds []Hold) {
	messages := make([]string, len(holds))
	for i, h := range holds {
		if messages[i] = h.Message; !slices.Contains(c.holds, h.Message) {
			c.cfg.Log.Warn("data cannot move", "reason", h.Message)
		}
	}
	c.holds = messages
}

// start proposes a plan. Each command raises the map epoch by one; any other change refuses the rest.
func (c *Controller) start(ctx context.Context, v *cluster.View, plan []placement.Move) error {
	epoch := v.Epoch
	for moves := range slices.Chunk(plan, cluster.MaxMovesPerCommand) {
		cmd := &cluster.Command{Op: cluster.OpStartMoves, RequestID: ident.New(), Epoch: epoch}
		reasons := map[string]int{}
		for _, m := range moves {
			cmd.Moves = append(cmd.Moves, m.SlotMove)
			reasons[m.Reason.String()]++
		}
		if _, err := c.cfg.Source.Exec(ctx, cmd); err != nil {
			return err
		}
		epoch++
		c.cfg.Log.Info("started to move data", "slots", reasons, "epoch", epoch)
	}
	return nil
}

// AddPGs appends placement groups to the table, in as many commands as that takes.
func AddPGs(ctx context.Context, source cluster.Source, pgs []cluster.PG) error {
	for chunk := range slices.Chunk(pgs, pgsPerCommand) {
		if _, err := source.Exec(ctx, &cluster.Command{Op: cluster.OpAddPGs, RequestID: ident.New(), PGs: chunk}); err != nil {
			return err
		}
	}
	return nil
}

// outdated reports whether a command was refused because the map changed after it was planned.
func outdated(err error) bool {
	return oerr.Is(err, oerr.StaleEpoch) || oerr.Is(err, oerr.PreconditionFailed)
}
