// Package nodereport describes a node and its machine for objstore admin diagnose. It changes nothing.
//
// Reports leave the cluster, so everything in them is collected by allow-list: named files, named log attributes, and
// never the environment or the command line. Everything is safe for concurrent use.
//
//	service.go   the report of any member, through the internode port
//	machine.go   the machine: kernel, limits, libraries, interfaces and the saved pfc-check result
//	adapters.go  the RDMA devices
//	log.go       the recent log messages about RDMA
package nodereport
