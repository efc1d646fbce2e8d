package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"objstore/internal/fabric"
	"objstore/internal/parse"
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
		Short: "check this host: devices, limits, PCIe, quality of service, and what the switch says of itself",
		Long: help(`
Check this host, layers L0 to L3 and L5. Without root everything is checked that needs none, and the rest is listed: LLDP
frames of the switch, PCIe configuration, priorities of VLANs.

The OBJ_RDMA_ and OBJ_S3_RDMA settings in the environment are judged too: run it with those of the node.`),
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error { return runHost(c.Context(), e, o) },
	}
	o.flags(c)
	o.hostFlags(c)
	parse.IntVar(c.Flags(), &o.pid, "pid", 0, "judge the limits of this `process` (a running server) instead of this one's")
	parse.DurationVar(c.Flags(), &o.lldp, "lldp", defaultLLDP, "`time` to listen for the switch's LLDP frames; 0: not at all")
	return c
}

func runHost(ctx context.Context, e Env, o *hostOptions) error {
	opt, err := o.options()
	if err != nil {
		return err
	}
	if o.pid < 0 || o.lldp < 0 || o.lldp > fabric.MaxListen {
		return usage(fmt.Errorf("--pid, --lldp: read %d and %s, expected no less than 0, and at most %s", o.pid, o.lldp, fabric.MaxListen))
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
