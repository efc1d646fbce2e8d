// Package ibtest tests the load generator on an emulated InfiniBand subnet. It is separate from package load, whose tests
// run without a device or on Soft-RoCE.
package ibtest
