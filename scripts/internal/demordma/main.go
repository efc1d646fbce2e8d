// Demordma is the program behind scripts/demo-rdma. It stores files on four nodes with two emulated RDMA ports each,
// silences a port, kills a node, reads the files back and reports the bytes by transport and port.
//
//	sandbox.go   namespaces and cleanup
//	network.go   addresses, ports and routes
//	cluster.go   the nodes
//	files.go     listing and reading files
//	goclient.go  uploading and comparing files with the Go client
//	traffic.go   byte counts of the nodes and of the device
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

func main() {
	binary := flag.String("objstore", "bin/objstore", "the objstore `program` to run")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: scripts/demo-rdma [FOLDER|FILE…]\n\n"+
			"Stores the files on four nodes over emulated RDMA, silences a port, kills a node and reads them back.\n"+
			"The default is files of the Go toolchain. The nodes' data goes to TMPDIR and is removed at the end.")
		flag.PrintDefaults()
	}
	flag.Parse()

	var err error
	if dir := os.Getenv(sandboxVariable); dir != "" && os.Getpid() == 1 {
		err = run(context.Background(), dir, *binary, flag.Args())
	} else if err = runInSandbox(); errors.Is(err, errReported) {
		os.Exit(1)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo-rdma:", err)
		os.Exit(1)
	}
}

// run is the sandbox's first process. It closes nothing: when it exits, the kernel ends the nodes and their network.
func run(ctx context.Context, dir, binary string, paths []string) error {
	if _, err := exec.LookPath(binary); err != nil {
		return fmt.Errorf("%w; run make build", err)
	}
	files, err := listFiles(paths, dir)
	if err != nil {
		return err
	}
	c := &cluster{dir: dir}
	if err := checkSpace(dir, files.bytes); err != nil {
		return err
	}
	enter, err := prepareSandbox()
	if err != nil {
		return err
	}
	fmt.Println("The RDMA device is emulated, below the genuine libibverbs and libmlx5. This shows correctness, not speed.")
	fmt.Println("\n1. Start 4 nodes with 2 RDMA ports each and OBJ_RDMA_INTERNODE=on (2 data + 2 parity shards)")
	if err = c.start(ctx, binary, enter); err == nil {
		fmt.Printf("2. PUT %s through n1, from %s\n", files, strings.Join(paths, ", "))
		err = demonstrate(ctx, c, files)
	}
	if err != nil {
		c.printLogs(os.Stderr)
		return fmt.Errorf("FAIL: %w", err)
	}
	return nil
}

func demonstrate(ctx context.Context, c *cluster, files fileSet) error {
	puts, err := c.measure(ctx, c.Nodes[0], "put", files.list)
	if err != nil {
		return err
	}
	fmt.Printf("3. Silence port %s of n2: its link stays up, but carries nothing\n", ports[0])
	if err := c.silence(c.Nodes[1], ports[0]); err != nil {
		return err
	}
	fmt.Println("4. Kill n1 with SIGKILL")
	if err := c.Nodes[0].Process.Err(); err != nil {
		return fmt.Errorf("n1 stopped before it was killed: %w", err)
	}
	c.Nodes[0].Kill()
	fmt.Println("5. GET every file through n2 and compare it with the original")
	gets, err := c.measure(ctx, c.Nodes[1], "get", files.list)
	if err != nil {
		return err
	}
	printTable(os.Stdout, puts, gets)

	// A shard is half of a body. A PUT sends three shards to other nodes, and a GET fetches at least one.
	shardBytes := files.largeBytes / 2
	if err := errors.Join(puts.check("PUT", files.bytes, 3*shardBytes), gets.check("GET", files.bytes, shardBytes),
		checkPorts(puts, gets, files.bodies)); err != nil {
		return err
	}
	if files.largeBytes == 0 {
		fmt.Println("To see shards go by RDMA, include a file of 2 MiB or more.")
	}
	fmt.Println("PASS: every file is identical after the loss of a port and a node, and RDMA carried every body.")
	return nil
}
