package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/internal/fabric"
)

// hostOptions are the flags of pfc-check host.
type hostOptions struct {
	judging
	pid  int
	lldp time.Duration
}

const defaultLLDP = 35 * time.Second // switches send every 30 s

func newHost(e Env) *cobra.Command {
	o := &hostOptions{}
	c := &cobra.Command{
		Use:   "host",
		Short: "check this host's devices, limits, PCIe, QoS and switch advertisements",
		Long: help(`
Check this host (layers L0 to L3 and L5). Without root, these checks are skipped and listed: the switch's LLDP frames,
PCIe configuration and VLAN priorities.

The OBJ_RDMA_ and OBJ_S3_RDMA settings in the environment are checked too, so run this with the node's settings.`),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runHost(c.Context(), e, o) },
	}
	o.flags(c)
	o.hostFlags(c)
	parse.IntVar(c.Flags(), &o.pid, "pid", 0, "check the limits of the running server with this `PID` instead of this process's")
	parse.DurationVar(c.Flags(), &o.lldp, "lldp", defaultLLDP, "`time` to listen for the switch's LLDP frames; 0 skips LLDP")
	return c
}

func runHost(ctx context.Context, e Env, o *hostOptions) error {
	opt, err := o.options()
	if err != nil {
		return err
	}
	if o.pid < 0 || o.lldp < 0 || o.lldp > fabric.MaxListen {
		return usage(fmt.Errorf("--pid is %d and --lldp is %s; neither may be negative, and --lldp may be at most %s", o.pid, o.lldp, fabric.MaxListen))
	}
	if err := o.writable(); err != nil {
		return err
	}
	sys, _, err := e.configuredSystem()
	if err != nil {
		return err
	}
	if o.lldp == 0 {
		sys.LLDP = nil
	} else {
		sys.LLDPWait = o.lldp
	}
	return o.report(e, fabric.JudgeHost(sys.ReadHost(ctx, o.pid), opt))
}
