package config

func nodeKeyEntry(s *Settings) entry {
	return textEntry("OBJ_NODE_KEY_FILE", &s.NodeKeyFile, "", readSecretPath,
		"File with the key that seals the cluster's secrets on the data drives, as 64 hexadecimal digits, outside the data folders.")
}
