package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
)

// Bounds of the pause between two sweeps of a drive. It doubles while sweeps leave shards or moves go on.
const (
	sweepPauseMin = 2 * time.Second
	sweepPauseMax = time.Hour
)

// sweeper runs an orphan pass over one of this node's drives when its Drive.Sweep changes or its fence ends. It repeats the
// pass until that leaves nothing.
type sweeper struct {
	pass    *orphanPass
	started bool   // the latest pass began in this process, so pass.unfinished covers all of it
	request uint64 // the Drive.Sweep at its start
	kicks   int64  // Worker.kicked at its start
	pause   time.Duration
	ended   time.Time
}

// sweepState is the Cursor.State of a sweep.
type sweepState struct {
	Done   uint64 `json:"done"`             // the last Drive.Sweep for which a whole pass left nothing
	Fenced bool   `json:"fenced,omitempty"` // the drive has refused deletes since
}

func sweepName(d ident.Drive) string { return fmt.Sprint("sweep/", d) }

func (w *Worker) loadSweep(d ident.Drive) (state sweepState, running bool) {
	c := w.deps.Cursors.Load(sweepName(d))
	_ = json.Unmarshal(c.State, &state) // without a state, no sweep was done
	return state, len(c.After) > 0
}

// saveSweep stores a state, and drops the position of an unfinished pass.
func (w *Worker) saveSweep(d ident.Drive, state sweepState) {
	raw, _ := json.Marshal(state) // cannot fail
	w.deps.Cursors.Save(sweepName(d), Cursor{State: raw})
}

// sweepRound starts a round for each of this node's active drives, and notes the fenced ones.
func (w *Worker) sweepRound(ctx context.Context) time.Duration {
	w.sweepers.update(ctx, w.localDrives(cluster.DriveActive), func(d ident.Drive) *sweeper { return &sweeper{pass: w.newOrphanPass(d, 0)} })
	for _, d := range w.localDrives(cluster.DriveFenced) {
		if state, running := w.loadSweep(d); running || !state.Fenced {
			w.saveSweep(d, sweepState{Fenced: true})
		}
	}
	return roundInterval
}

func (s *sweeper) round(ctx context.Context) {
	p, w := s.pass, s.pass.w
	if state, running := w.loadSweep(p.drive); !running {
		v := w.deps.Source.View()
		request := v.Drives[p.drive].Sweep
		if state == (sweepState{Done: request}) || !s.due(v, request) {
			return
		}
		s.started = true
		s.request = request
		s.kicks = w.kicked.Load()
		p.unfinished = false
	}
	if !p.scan(ctx, sweepName(p.drive), 0) {
		return
	}
	s.ended, s.pause = time.Now(), retry.Next(s.pause, sweepPauseMin, sweepPauseMax)
	if s.started && !p.unfinished && !s.hasLeftovers(ctx) {
		w.saveSweep(p.drive, sweepState{Done: s.request})
	}
}

// due reports whether a pass may start. The pause starts over once no move can raise the request again, and when a node
// returns that an unfinished pass may have been waiting for.
func (s *sweeper) due(v *cluster.View, request uint64) bool {
	if (request != s.request && v.Loads()[s.pass.drive].Outgoing == 0) || (s.pass.unfinished && s.kicks != s.pass.w.kicked.Load()) {
		s.pause = min(s.pause, sweepPauseMin)
	}
	return time.Since(s.ended) >= s.pause
}

// hasLeftovers reports whether the drive holds no slot and may still have a shard, such as that of a put in flight.
func (s *sweeper) hasLeftovers(ctx context.Context) bool {
	p := s.pass
	if p.w.deps.Source.View().Loads()[p.drive] != (cluster.DriveLoad{}) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	infos, err := p.ep.List(ctx, p.drive, ident.ID{}, 0, 1)
	return err != nil || len(infos) > 0
}
