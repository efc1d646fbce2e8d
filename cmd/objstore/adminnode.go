package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"objstore/admin"
	"objstore/internal/base/parse"
)

func newAdminNode(e env) *cobra.Command {
	c := newParent("node", "list, drain, activate or remove nodes, or put them in maintenance",
		"List, drain, activate or remove nodes, or put them in maintenance. NODE is a name or number from the list.")
	c.AddCommand(append(nodeSubject().commands(e), newNodeList(e), newNodeMaintenance(e))...)
	return c
}

func newNodeMaintenance(e env) *cobra.Command {
	o, all := &layoutOptions{}, false
	c := &cobra.Command{
		Use:   "maintenance NODE... on|off",
		Short: "suspend the automatic rebuild of nodes that will return",
		Long: help(`
While maintenance is on, the drives of a node are not rebuilt elsewhere, however long they are down. Turn it on before
planned work that may take longer than OBJ_REBUILD_AFTER, and off afterwards. It does not stop a rebuild that has started.`,
			"0  success", helpRefused, helpInvalid),
		Example: `  objstore admin node maintenance n3 on
  objstore admin node maintenance --all off`,
		Args: func(_ *cobra.Command, args []string) error {
			_, err := maintenanceRequest(args, all)
			return err
		},
		RunE: func(c *cobra.Command, args []string) error {
			req, err := maintenanceRequest(args, all)
			if err != nil {
				return err
			}
			return runLayout(c.Context(), e, o, req)
		},
	}
	o.register(c)
	parse.BoolVar(c.Flags(), &all, "all", false, "every node, in place of NODE")
	return c
}

func maintenanceRequest(args []string, all bool) (admin.LayoutRequest, error) {
	req := admin.LayoutRequest{Op: admin.LayoutMaintenanceOff, AllNodes: all}
	if len(args) == 0 || all != (len(args) == 1) {
		return req, usage(errors.New("use admin node maintenance NODE... on|off, or admin node maintenance --all on|off"))
	}
	last := len(args) - 1
	word := strings.ToLower(parse.Trim(args[last]))
	if word != "on" && word != "off" { // no synonyms: 1 and y could be nodes
		return req, usage(fmt.Errorf("admin node maintenance: the last argument must be on or off, not %q", args[last]))
	}
	if word == "on" {
		req.Op = admin.LayoutMaintenanceOn
	}
	var err error
	req.Selection, err = selectNodes(args[:last])
	return req, err
}
