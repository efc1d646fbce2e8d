// Package compat has only tests. They run the current binary on the data folders and backups of every release, and in one
// cluster with the last release, whose binary is built from git history and cached. See docs/compatibility.md.
//
// Each archive in testdata was written by its release. TestFreezeFolders writes that of the last release, and commit
// a373fdee has the generators of the earlier ones. The keys were made for the test, and the certificates are
// replaced at each run, so that they do not expire.
//
//   - Release 0.1: three clusters of four nodes, stopped cleanly, killed, and killed soon after formation. They hold
//     every kind of object, open uploads, garbage, missing shards, a lost object, a fenced drive and a replaced node.
//   - Release 0.2: one cluster that is growing to five nodes, and a backup of it. It adds users, groups, keys, policies,
//     versions, delete markers, locks, lifecycle rules, tags, CORS rules, a quota and unfinished moves.
//   - Release 0.3: one cluster of four nodes, a backup of it, and its master keys. It adds objects and open uploads with
//     SSE-S3, SSE-KMS, SSE-C and both bucket defaults, rotated and removed master keys, a provider, a role and owner limits.
//     Ciphertext does not compress, so only one of its encrypted objects is large, and that lacks its parity shards.
//   - Release 0.4: one sealed cluster of four nodes, a backup of it, and its node key. It has a finished and an unfinished
//     rotation of the cluster's keys, write IDs, a retired profile, a stated time, a SHA-512 checksum, a role with a pattern,
//     and undelivered backlogs for a second site and a webhook.
//   - Release 0.5: one cluster of nine nodes, and a backup of it. Its groups have seven voters in racks of three, three and
//     two nodes, and the ninth node has no label. It has identities that were imported from MinIO's archives and from a backup,
//     with disabled keys and the records of the imports. A policy on their author's name, address and scheme holds back a
//     replication rule and a notification rule. It also has the destination's identity, the time of the backup, and an
//     object whose metadata fits only because its stamp does not count.
//   - Release 0.6: the same as for release 0.5.
//
// Tests that run a binary of the releases 0.1 to 0.4 are left to make soak.
package compat
