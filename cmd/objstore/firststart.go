package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"objstore/internal/base/parse"
	"objstore/node"
)

// checkFirstStart refuses the slips that a first start would make permanent. With --join "$UNSET", the node would create a
// cluster of its own, and without its node key it would write the secrets in plaintext. A member starts with the same input.
func (o *serverOptions) checkFirstStart(c *cobra.Command, e env) error {
	if o.existing || o.devNode {
		return nil
	}
	if found, err := node.ReadFolders(o.dirs); err != nil || found.Name != "" {
		return nil // the start itself reports the error
	}
	for _, flag := range []string{"name", "join", "token-file"} {
		decided := flag != "name" && o.expect > 0
		if c.Flags().Changed(flag) && c.Flag(flag).Value.String() == "" && !decided {
			return fmt.Errorf("--%s: %w", flag, parse.ErrEmpty)
		}
	}
	if o.initOnly { // the settings come from a file, in which no variable is expanded
		return nil
	}
	return e.refuseEmpty("OBJ_NODE_KEY_FILE")
}
