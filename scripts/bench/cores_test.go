package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/cpuid/v2"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"objstore/admin"
	"objstore/cmd/objstore/devcluster"
	"objstore/internal/base/parse"
	"objstore/internal/config"
	"objstore/internal/loadgen"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// The space that a node takes, in bytes. Both are upper estimates.
const (
	emptyNodeBytes = 1 << 30  // segments, ballast and metadata logs of twelve drives
	objectOverhead = 96 << 10 // padding, or an inline object in the logs and stores of five replicas
)

// BenchmarkCores measures how one node's rates grow with its cores, and which locks it waits for.
// Its flags follow "--". README.md describes the method.
func BenchmarkCores(b *testing.B) {
	ctx, stop := signal.NotifyContext(b.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	cb, err := newCoresBench(flag.Args())
	must.Succeed(b, err)
	must.Succeed(b, cb.run(ctx, os.Stdout))
}

// coresBench holds the flags of BenchmarkCores.
type coresBench struct {
	binary, dir, profile, host string
	port, streams              int
	cores                      []int
	sizes                      []int64
	space                      int64
	duration                   time.Duration
	cpus                       []int // that this process may use
}

func newCoresBench(args []string) (*coresBench, error) {
	cb := &coresBench{host: "127.0.0.1"}
	var err error
	if cb.cpus, err = allowedCPUs(0); err != nil {
		return nil, err
	}
	fs := pflag.NewFlagSet("BenchmarkCores", pflag.ContinueOnError)
	parse.Var(fs, &cb.binary, "binary", "bin/objstore", parse.Path, "the objstore binary to measure")
	parse.Var(fs, &cb.dir, "dir", "/dev/shm", parse.Path, "an existing folder on tmpfs, for the drives")
	parse.Var(fs, &cb.space, "space", "8GiB", parse.Size, "the most that the drives take in --dir")
	parse.Var(fs, &cb.profile, "profile", "", parse.Path, "folder for a CPU and a mutex profile of each run")
	parse.Var(fs, &cb.cores, "cores", coreSteps(len(cb.cpus)), parse.List(parse.IntIn(1, len(cb.cpus))), "numbers of cores for the node")
	parse.Var(fs, &cb.sizes, "sizes", "4KiB,1MiB,8MiB,64MiB", parse.List(parse.Size), "object sizes")
	parse.Var(fs, &cb.streams, "streams", "0", parse.IntIn(0, 256), "connections for each core; 0 is 16 below 1 MiB, and otherwise 4")
	parse.IntVar(fs, &cb.port, "base-port", 9400, "first port of the node")
	parse.DurationVar(fs, &cb.duration, "duration", 2*time.Second, "length of a run")
	if err := fs.Parse(args); err != nil {
		return nil, err
	}
	if fs.NArg() > 0 || len(cb.cores) == 0 || len(cb.sizes) == 0 || cb.duration <= 0 {
		return nil, errors.New("expected only flags, a value in --cores and in --sizes, and a --duration above 0")
	}
	if size := slices.Max(cb.sizes); cb.objects(size) < 2 {
		return nil, fmt.Errorf("--space is too small for objects of %s", config.FormatSize(size))
	}
	return cb, nil
}

// coreSteps lists the powers of two below limit, and limit.
func coreSteps(limit int) (list string) {
	for n := 1; n < limit; n *= 2 {
		list += strconv.Itoa(n) + ","
	}
	return list + strconv.Itoa(limit)
}

// objects returns how many objects fit in the space at 8+4.
func (cb *coresBench) objects(size int64) int {
	return int((cb.space - emptyNodeBytes) / (size*3/2 + objectOverhead))
}

// run prints the report, one size at a time. It continues after a node has failed.
func (cb *coresBench) run(ctx context.Context, w io.Writer) (failures error) {
	if free := freeBytes(cb.dir); free < uint64(cb.space) {
		return fmt.Errorf("%s has %d MiB free, and needs %d MiB; change --dir or --space", cb.dir, free>>20, cb.space>>20)
	}
	var fs unix.Statfs_t
	onTmpfs := unix.Statfs(cb.dir, &fs) == nil && fs.Type == unix.TMPFS_MAGIC
	fmt.Fprintf(w, "%s; %d logical cores, %d per physical core; drives in %s (tmpfs: %t)\n",
		cpuModel(), len(cb.cpus), cpuid.CPU.ThreadsPerCore, cb.dir, onTmpfs)
	for _, size := range cb.sizes {
		var puts, gets []coresRow
		for _, cores := range cb.cores {
			put, get, err := cb.measureNode(ctx, size, cores)
			if ctx.Err() != nil {
				break // print the rows so far
			}
			if err != nil {
				failures = errors.Join(failures, fmt.Errorf("%s on %d cores: %w", config.FormatSize(size), cores, err))
				continue
			}
			puts, gets = append(puts, put), append(gets, get)
		}
		writeCoresTable(w, "PUT "+config.FormatSize(size), puts)
		writeCoresTable(w, "GET "+config.FormatSize(size), gets)
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(failures, ctx.Err())
}

// measureNode starts a node, measures PUTs and then GETs of their objects, and removes the node.
func (cb *coresBench) measureNode(ctx context.Context, size int64, cores int) (put, get coresRow, err error) {
	dir, err := os.MkdirTemp(cb.dir, "bench-cores-")
	if err != nil {
		return put, get, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir), pinSelf(cb.cpus)) }()
	free := freeBytes(cb.dir)
	nodeCPUs, clientCPUs := splitCPUs(cb.cpus, cores)
	if err := pinSelf(nodeCPUs); err != nil { // the node inherits them
		return put, get, err
	}
	c, profile, err := cb.startNode(ctx, dir, cores)
	defer func() { err = errors.Join(err, c.stop()) }()
	if err := errors.Join(err, pinSelf(clientCPUs)); err != nil {
		return put, get, err
	}
	streams := cb.streams
	if streams == 0 {
		streams = 4
		if size < 1<<20 {
			streams = 16
		}
	}
	l := loadgen.Config{Endpoints: []string{c.Nodes[0].S3}, AccessKey: c.AccessKey, SecretKey: c.SecretKey, Region: c.Region,
		Bucket: bucket, Op: "put", Size: size, Concurrency: streams * cores, Unsigned: true, Keep: true, Once: true}
	row := coresRow{profile: profile, cores: cores, clientCores: len(clientCPUs), shared: cores == len(cb.cpus), streams: l.Concurrency}
	put, get = row, row

	warm := l
	warm.Prefix, warm.Duration = "warm-up/", cb.duration/8
	warm.Objects = max(1, cb.objects(size)/5)
	l.Objects = cb.objects(size) - warm.Objects
	if err := errors.Join(runChecked(ctx, warm), cb.measure(ctx, c, l, &put)); err != nil {
		return put, get, err
	}
	put.usedBytes = int64(free) - int64(freeBytes(cb.dir))

	l.Op, l.Objects = "get", int(put.Ops)
	l.Once, l.NoPrepare = false, true
	l.Duration = warm.Duration
	err = errors.Join(runChecked(ctx, l), cb.measure(ctx, c, l, &get))
	return put, get, err
}

// startNode runs objstore server on twelve drives, and returns its erasure profile. The caller
// stops the cluster, also after an error.
func (cb *coresBench) startNode(ctx context.Context, dir string, cores int) (c *cluster, profile string, err error) {
	// On tmpfs, a preallocated file takes memory, so segments and ballast are small.
	env := []string{"OBJ_DRIVE_SEGMENT_BYTES=16MiB", "OBJ_DRIVE_BALLAST_BYTES=1MiB", "OBJ_DRIVE_RESERVE_BYTES=16MiB",
		"OBJ_MUTEX_PROFILE_FRACTION=10", benchprobe.NoGatewayCache, benchprobe.NoScrub, benchprobe.LeaderLease}
	n := &testcluster.Node{Name: "n1", Binary: cb.binary, Host: cb.host, Port: cb.port,
		Env: slices.Concat(env, os.Environ(), []string{"GOMAXPROCS=" + strconv.Itoa(cores)})}
	for i := range wideNodes {
		n.Dirs = append(n.Dirs, filepath.Join(dir, "d"+strconv.Itoa(i+1)))
	}
	servers := &testcluster.Cluster{Nodes: []*testcluster.Node{n}}
	c = &cluster{State: &devcluster.State{Region: "us-east-1"}, stop: servers.Stop}
	if err := servers.Form(ctx, "--allow-shared-device"); err != nil {
		return c, "", err
	}
	c.Nodes = []devcluster.NodeState{{Name: n.Name, PID: n.Process.PID(), S3: n.S3(), Admin: n.Admin()}}
	root, err := devcluster.ReadCredentials(n.Dirs[0])
	if err != nil {
		return c, "", err
	}
	c.AccessKey, c.SecretKey = root.AccessKey, root.SecretKey
	client, err := admin.NewClient([]string{n.Admin()}, c.AccessKey, c.SecretKey, c.Region)
	if err != nil {
		return c, "", err
	}
	info, err := client.Info(ctx)
	return c, info.Profile, err
}

// measure fills in row from one run. It does not use readUsage, because a sandboxed kernel may
// lack those files of /proc.
func (cb *coresBench) measure(ctx context.Context, c *cluster, l loadgen.Config, row *coresRow) error {
	before, err := c.lockWaits(ctx)
	if err != nil {
		return err
	}
	var used []usage
	var problems []error
	var waits []func() error
	l.Duration = cb.duration
	l.Measuring = func(begins bool) {
		if begins && cb.profile != "" {
			name := filepath.Join(cb.profile, fmt.Sprintf("%s-%s-%dcores", l.Op, config.FormatSize(l.Size), row.cores))
			waits = append(waits, c.startProfiles(ctx, "profile", name+"-cpu", l.Duration), c.startProfiles(ctx, "mutex", name+"-mutex", l.Duration))
		}
		node, nodeErr := benchprobe.CPUSeconds(c.Nodes[0].PID)
		client, clientErr := benchprobe.CPUSeconds(os.Getpid())
		used, problems = append(used, usage{servers: node, client: client}), append(problems, nodeErr, clientErr)
	}
	res, err := loadgen.Run(ctx, l)
	after, locksErr := c.lockWaits(ctx)
	for _, wait := range waits {
		problems = append(problems, wait())
	}
	if res.Errors > 0 {
		problems = append(problems, fmt.Errorf("%d requests failed, the first with: %s", res.Errors, res.FirstError))
	}
	if err := errors.Join(append(problems, err, locksErr)...); err != nil {
		return err
	}
	row.add(res, used[0], used[1])
	for site := range after {
		after[site] -= before[site]
	}
	row.locks = after
	return nil
}

// splitCPUs gives the node the first cores, and the client the others. If none is left, they share all.
func splitCPUs(cpus []int, cores int) (node, client []int) {
	if cores == len(cpus) {
		return cpus, cpus
	}
	return cpus[:cores], cpus[cores:]
}

func allowedCPUs(pid int) (cpus []int, err error) {
	var set unix.CPUSet
	err = unix.SchedGetaffinity(pid, &set)
	for cpu := 0; len(cpus) < set.Count(); cpu++ {
		if set.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}
	return cpus, os.NewSyscallError("sched_getaffinity", err)
}

// pinSelf restricts every thread of this process to cpus. A new thread inherits its creator's
// set, so it repeats until a pass finds no thread that it has not pinned.
func pinSelf(cpus []int) error {
	var set unix.CPUSet
	for _, cpu := range cpus {
		set.Set(cpu)
	}
	runtime.GOMAXPROCS(len(cpus))
	pinned := map[int]bool{}
	for known := -1; known < len(pinned); {
		known = len(pinned)
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, err := strconv.Atoi(thread.Name())
			if err == nil {
				err = unix.SchedSetaffinity(id, &set)
			}
			if err != nil && !errors.Is(err, unix.ESRCH) { // a thread may have ended
				return fmt.Errorf("pin thread %s to cores %v: %w", thread.Name(), cpus, err)
			}
			pinned[id] = true
		}
	}
	return nil
}
