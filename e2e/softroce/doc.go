// Package softroce runs objstore in emulated machines that have real RDMA verbs (scripts/softroce): it builds the binary
// and the tests of the packages below it, starts the machines, and shows each of the tests that ran in there as one of its
// own, with what a failed one printed. Where no machine can run, it says why and skips. The table of faults and what counts
// rates have the processors to themselves; the other tests run side by side.
//
// Emulation is too slow for CI to run all of this. CI runs shards, S3 over RC and the Python package on one machine each.
// Every other test that needs a machine calls testcluster.Soak; make test-softroce runs them all.
package softroce
