package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"objstore/cluster/pki"
	"objstore/internal/backup"
	"objstore/internal/config"
	"objstore/node/internal/recovery"
)

// RecoverConfig is a stopped node's part in a disaster recovery.
type RecoverConfig struct {
	Settings *config.Settings
	Dirs     []string // absolute; at least one
	Backup   recovery.BackupOptions
	// WaitOn is the ADDR:PORT on which to wait for the coordinator. If it is empty, this node is
	// the coordinator, and the next three fields apply.
	WaitOn    string
	Decisions recovery.Options
	DryRun    bool
	Confirm   func() bool // called once the plan has been printed

	Out      io.Writer // the plan and the result
	Progress io.Writer
}

// Recover restarts the metadata groups that have lost their majority. Nothing changes before the
// coordinator's plan is confirmed. The error is Refused if cfg.WaitOn cannot be bound.
func Recover(ctx context.Context, cfg RecoverConfig) error {
	fmt.Fprintln(cfg.Progress, "Reading and verifying the metadata.")
	stopped, err := recovery.Open(cfg.Dirs, cfg.Settings.NodeKeyFile, cfg.Backup)
	if err != nil {
		return unchanged(err)
	}
	defer stopped.Close()
	if cfg.WaitOn != "" {
		return waitForRecovery(ctx, cfg, stopped)
	}
	return coordinateRecovery(ctx, cfg, stopped)
}

func coordinateRecovery(ctx context.Context, cfg RecoverConfig, stopped *recovery.Node) error {
	plan, err := stopped.Plan(ctx, cfg.Decisions, time.Now())
	if errors.Is(err, recovery.ErrRecovered) {
		fmt.Fprintln(cfg.Out, "This recovery is already complete. Stop objstore recover --wait on the other nodes, and start all nodes.")
		return nil
	} else if err != nil {
		return unchanged(err)
	}
	fmt.Fprintln(cfg.Out, plan)
	if cfg.DryRun {
		fmt.Fprintln(cfg.Out, "This was a dry run. Nothing was changed.")
		return nil
	}
	if !cfg.Confirm() {
		return unchanged(errors.New("the plan was not confirmed; in a script, pass --yes"))
	}
	progress := func(what string) { fmt.Fprintf(cfg.Progress, "  %s\n", what) }
	if err := plan.Apply(ctx, cfg.Settings.Region(), progress); err != nil {
		return err
	}
	fmt.Fprintf(cfg.Out, "Recovered. Start objstore on every surviving node, then run: objstore admin recovery status --dir %s\n", cfg.Dirs[0])
	return nil
}

func waitForRecovery(ctx context.Context, cfg RecoverConfig, stopped *recovery.Node) error {
	l, err := net.Listen("tcp", cfg.WaitOn)
	if err != nil {
		return Refused{fmt.Errorf("--internode: %w", err)}
	}
	fmt.Fprintf(cfg.Out, "Node %s is waiting on %s. Leave this running, and run objstore recover without --wait on one other node.\n", stopped.Name(), l.Addr())
	if err := stopped.Wait(ctx, l); err != nil {
		return fmt.Errorf("stopped before the recovery was complete: %w", err)
	}
	fmt.Fprintln(cfg.Out, "Recovered. Start objstore on this node.")
	return nil
}

func unchanged(err error) error { return fmt.Errorf("%w\nnothing was changed", err) }

// BackupOrigin returns what Recover requires of a backup's origin, on the node that has these
// credentials.
func BackupOrigin(credentials *pki.Credentials) backup.Origin { return recovery.OriginOf(credentials) }
