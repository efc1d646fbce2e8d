package node

import (
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize/english"

	"objstore/cluster"
	"objstore/node/internal/membership"
	"objstore/node/internal/storage/folder"
)

// showStart prints all settings at the first start, and the changed ones later. It prints a generated root secret once.
func showStart(cfg Config, id *membership.Identity, set *folder.Set) error {
	if !id.First {
		return cfg.Settings.WriteChanged(cfg.Out)
	}
	if err := cfg.Settings.WriteTable(cfg.Out); err != nil {
		return err
	}
	showRoot(cfg, id, set)
	return nil
}

// showRoot prints the root keys if this start has created the cluster.
func showRoot(cfg Config, id *membership.Identity, set *folder.Set) {
	if id.Root == nil {
		return
	}
	secret := id.Root.SecretKey
	if cfg.Settings.SuppliedRootSecret(secret) {
		secret = "as given in OBJ_ROOT_SECRET_KEY"
	}
	protection := "mode 0600"
	if id.Credentials.Sealed() {
		protection = "sealed with the node key"
	}
	fmt.Fprintf(cfg.Out, "root access key: %s\nroot secret key: %s\nsaved in %s/%s (%s); they are not shown again\n",
		id.Root.AccessKey, secret, set.Entries[0].Dir, folder.RootCredentialFile, protection)
}

// showFormed prints the cluster's size and what it survives.
func showFormed(out io.Writer, v *cluster.View, self cluster.Node) {
	nodes, drives := 0, 0
	for _, n := range v.Nodes {
		if !n.Removed {
			nodes++
		}
	}
	for _, d := range v.Drives {
		if d.State != cluster.DriveRemoved {
			drives++
		}
	}
	fmt.Fprintf(out, "cluster %s: %s, %s, profile %s\n%s\nS3 on %s, admin on %s, internode on %s\n", v.ClusterID, english.Plural(nodes, "node", ""),
		english.Plural(drives, "drive", ""), v.Profile, strings.Join(cluster.DescribeLayout(v), "\n"), self.S3, self.Admin, self.Internode)
}
