// Package sealing tests with real processes that drives hold no secret in plaintext once OBJ_NODE_KEY_FILE is set, and that
// backups restore across a key rotation and after the loss of the node key.
package sealing
