package config

import (
	"errors"
	"os"
)

func nodeKeyEntry(s *Settings) entry {
	return textEntry("OBJ_NODE_KEY_FILE", &s.NodeKeyFile, "", readSecretPath,
		"File with the key that seals the cluster's secrets on the data drives, as 64 hexadecimal digits, outside the data folders.")
}

// checkNodeKey refuses to share the file of the master keys. A rotation of those names lines to delete,
// and does not know that drives are still sealed with them. Whoever reads a file reports that it is missing.
func (s *Settings) checkNodeKey() []error {
	node, nodeErr := os.Stat(s.NodeKeyFile)
	master, masterErr := os.Stat(s.KMSKeyFile)
	if nodeErr != nil || masterErr != nil || !os.SameFile(node, master) {
		return nil
	}
	return []error{errors.New("OBJ_NODE_KEY_FILE: it is the same file as OBJ_KMS_KEY_FILE, " +
		"so retiring a master key could lock the drives; give the node key its own file")}
}
