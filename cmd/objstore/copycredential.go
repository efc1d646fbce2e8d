package main

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"objstore/cmd/objstore/devcluster"
)

func newCopyCredential(e env) *cobra.Command {
	return &cobra.Command{
		Use:   "copy-credential FROM TO",
		Short: "copy root's credentials.json into or out of a sealed data folder",
		Long: help(`
Copy credentials.json from the folder FROM to the folder TO, which must not have one. If TO is a sealed data folder, the
copy is sealed before it is written, so the drive never holds root's secret in plaintext. In any other folder, the copy is
readable. It belongs to the owner of TO. Run this on a node, as a user who may read the node key.`,
			"0  the file was copied", "1  it could not be read or written", "2  invalid arguments"),
		Example: `  objstore cluster copy-credential secrets /mnt/drive1
  objstore cluster copy-credential /mnt/drive1 secrets`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 2 || args[0] == "" || args[1] == "" {
				return usage(fmt.Errorf("%s takes two folders: FROM and TO (%s --help)", shortPath(c), c.CommandPath()))
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error { return runCopyCredential(e, args[0], args[1]) },
	}
}

func runCopyCredential(e env, from, to string) error {
	root, err := withNodeKey(findLocalNode(e), func() (*devcluster.Credentials, error) { return devcluster.ReadCredentials(from) })
	if err != nil {
		return err
	}
	err = devcluster.CreateCredentials(to, root)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%w; move it away, or choose another folder", err)
	}
	return err
}
