// Package keys groups the key services that nodes and commands share. It has no code of its own. The services that
// rotate keys are in node/internal/keys.
//
// An encrypted PUT gets its key like this:
//
//  1. kms/keyring.go finds the master key, which is in a file (kms/file.go) or in Vault
//     (kms/vault.go). That key unwraps the bucket's key.
//  2. internal/keys/sse/keys.go has the hierarchy from the bucket's key down to that of one body.
//  3. internal/keys/sse/segment.go encrypts the body before it is erasure coded.
//
// Package secretfile reads secrets as editors save them, and nodekey finds the node key for a command that opens a
// data folder.
package keys
