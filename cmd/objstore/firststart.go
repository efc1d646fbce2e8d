package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"objstore/internal/base/cli/shellword"
	"objstore/internal/base/parse"
	"objstore/node"
)

const rootSecretSetting = "OBJ_ROOT_SECRET_KEY"

// checkFirstStart refuses the slips that a first start would make permanent. With --join "$UNSET", the node would create a
// cluster of its own, and without its node key it would write the secrets in plaintext. A member starts with the same input.
func (o *serverOptions) checkFirstStart(c *cobra.Command, e env) error {
	if o.existing {
		return nil
	}
	if found, err := node.ReadFolders(o.dirs); err != nil || found.Name != "" {
		return nil // the start itself reports the error
	}
	for _, flag := range []string{"name", "join", "token-file", "tls-cert", "tls-key"} {
		decided := (flag == "join" || flag == "token-file") && o.expect > 0
		if c.Flags().Changed(flag) && c.Flag(flag).Value.String() == "" && !decided {
			return fmt.Errorf("--%s: %w", flag, parse.ErrEmpty)
		}
	}
	if o.initOnly { // the settings come from a file, which init has checked
		return nil
	}
	if err := checkRootSecret(e); err != nil && o.join == "" {
		return err
	}
	return e.refuseEmpty("OBJ_NODE_KEY_FILE")
}

// checkRootSecret finds a variable that systemd, Docker or Kubernetes has passed on as it was written.
func checkRootSecret(e env) error {
	if shellword.HasReference(e.get(rootSecretSetting)) {
		return errors.New(rootSecretSetting + " has a variable such as ${NAME}, which nothing has expanded; give the secret itself")
	}
	return nil
}
