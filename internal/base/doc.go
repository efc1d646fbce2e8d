// Package base groups small building blocks that know nothing of objects or shards. It has no code
// of its own, and every layer may import its packages.
//
//	fair, newcomers   share slots, bytes and connections among callers
//	retry, cadence    pause between attempts, and between periodic tasks
//	parallel, stack   run short steps on goroutines
//	parse, plural     read what people type; count things in messages
//	cli               subcommands, shell quoting and terminal output
//	hash              fast CRC32C, MD5 and SHA-256
//	machine           the cores, memory and links that the process may use
//	compaction        schedules Pebble's compactions
//	dnscache          dials host names while the name servers are silent
//	claim             decides which of several processes may act as a node
//	medianclock       derives the cluster's time from the clocks of its nodes
package base
