package node

import (
	"io"
	"log/slog"

	"objstore/internal/config"
	"objstore/internal/ident"
)

// Config is one node's flags and settings.
type Config struct {
	Settings                     *config.Settings
	Name                         string   // "" is the one that the folders have, or the host's
	Dirs                         []string // absolute
	S3, Admin, Internode, Gossip string   // ADDR:PORT to listen on
	BootstrapExpect              int      // nodes of a cluster to found; 0 with no Join is a cluster of one
	Join                         string   // HOST[:PORT] of a member
	TokenFile                    string
	AllowSharedDevice            bool
	Existing                     bool          // refuse folders that are empty
	Moved                        bool          // the node's earlier process has ended, wherever it ran
	Forsake                      []ident.Drive // lost for good: groups of two voters go on without them
	TLSCert, TLSKey              string        // PEM files for the S3 and the admin port; "" is plain HTTP
	DevDir                       string        // This is the folder of objstore dev, if that has started the node.
	Version                      string
	Out                          io.Writer // the banner
	Log                          *slog.Logger
}
