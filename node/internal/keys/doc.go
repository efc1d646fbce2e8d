// Package keys groups the services that maintain a running node's keys. It has no code of its own.
// The ciphers and key files are in objstore/internal/keys, and certificates in cluster/pki.
//
// A rotation of the cluster's keys takes this path:
//
//  1. keyrotation/coordinator.go records the next phase in group 0.
//  2. On every node, keyrotation/member.go brings the keyring in step, and saves it on the drives.
//  3. The coordinator asks each member to confirm that (keyrotation/message.go), and only then
//     starts the next phase.
//
// Package certrenew renews the node's certificate, sealing encrypts its saved secrets with the node
// key, and masterkey watches and rotates the keys that protect encrypted objects.
package keys
