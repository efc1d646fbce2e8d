// Package filecopy copies files to and from S3 with the Go client, for objstore cp. It also serves
// objstore uploads.
//
// One goroutine walks the source, and starts a job for each file or batch when there is room. Nothing
// is remembered of a finished file, so memory does not grow with the number of files. No state is
// saved between runs either: a file is skipped only if its bytes have the object's checksum.
//
// Buffers take at most 512 MiB for files of up to 5 TB. Data in buffers that ulimit -l does not allow
// to be pinned travels by HTTP. Each request must end within 10 minutes, so a link below 10 Mbit/s
// needs a lower --concurrency. The command does not ask the cluster for its nodes' addresses, because
// that would bypass a load balancer.
//
//	paths.go      the arguments
//	run.go        jobs, and which failures end a run
//	report.go     progress and the summary
//	store.go      the first contact, retries, listings and HEAD
//	transfer.go   requests with data, and when they use HTTP
//	buffers.go    the memory budget
//	checksum.go   comparing bytes with an object
//	exclude.go    the source as the patterns of --exclude see it
//	walk.go       the files to upload
//	upload.go     one file; multipart.go for a large one
//	renew.go      equal files that need a new copy all the same
//	list.go       the objects to download
//	download.go   one object, or a batch of small ones
//	folder.go     the destination's folders, and the leftovers of a killed run
//	casefold.go   keys that differ only in case
//	partial.go    a file that is not complete yet; owner.go for what it keeps of the old one
//	inspect.go    the pass that changes nothing: dry runs, and keys behind symbolic links
//	leftovers.go  the unfinished uploads of any writer
//	stream.go     standard output, pipes and devices; verifier.go for their checksums
package filecopy
