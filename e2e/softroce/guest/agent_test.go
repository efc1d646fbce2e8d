package guest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

const (
	agentPort    = "7000"
	agentLimit   = 5 * time.Minute // of one command
	agentReach   = 5 * time.Minute // for the other machine to be there
	maxAgentBody = 16 << 20        // bytes of a question or an answer
)

// order is what an agent is asked.
type order struct {
	Argv []string          `json:"argv,omitempty"` // run: the command; start: the server's flags
	Env  []string          `json:"env,omitempty"`  // run: added to testcluster.Environ
	Node *testcluster.Node `json:"node,omitempty"` // start: the server
	PID  int               `json:"pid,omitempty"`  // of a started process: signal it, or look at it
	Sig  int               `json:"sig,omitempty"`
}

// report is what it answers.
type report struct {
	PID    int    `json:"pid,omitempty"`
	Alive  bool   `json:"alive,omitempty"`
	Output string `json:"output,omitempty"`
	Error  string `json:"error,omitempty"`
}

// agent runs processes of one machine. Those it starts are waited for, so that none stays as a zombie.
type agent struct {
	mu struct {
		sync.Mutex
		started map[int]*testcluster.Process // by process ID
	}
}

// serveAgent answers orders on the control link until ctx ends.
func serveAgent(ctx context.Context) error {
	a := &agent{}
	a.mu.started = map[int]*testcluster.Process{}
	mux := http.NewServeMux()
	for path, f := range map[string]func(context.Context, order) report{"/run": a.run, "/start": a.start, "/signal": a.signal, "/look": a.look} {
		mux.HandleFunc("POST "+path, func(w http.ResponseWriter, r *http.Request) {
			var o order
			rep := report{}
			if err := json.NewDecoder(io.LimitReader(r.Body, maxAgentBody)).Decode(&o); err != nil {
				rep.Error = err.Error()
			} else {
				rep = f(r.Context(), o)
			}
			json.NewEncoder(w).Encode(rep)
		})
	}
	srv := &http.Server{Addr: controlAddr(os.Getenv("NODE"), agentPort), Handler: mux, ReadHeaderTimeout: agentLimit}
	failed := make(chan error, 1)
	go func() { failed <- srv.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	end, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return srv.Shutdown(end)
}

func (a *agent) run(ctx context.Context, o order) report {
	ctx, cancel := context.WithTimeout(ctx, agentLimit)
	defer cancel()
	c := exec.CommandContext(ctx, o.Argv[0], o.Argv[1:]...)
	c.Env = append(testcluster.Environ(), o.Env...)
	out, err := c.CombinedOutput()
	rep := report{Output: string(out)}
	if err != nil {
		rep.Error = err.Error()
	}
	return rep
}

func (a *agent) start(_ context.Context, o order) report {
	if err := o.Node.Start(o.Argv...); err != nil {
		return report{Error: err.Error()}
	}
	p := o.Node.Process
	a.mu.Lock()
	a.mu.started[p.PID()] = p
	a.mu.Unlock()
	go func() {
		<-p.Exited()
		fmt.Printf("%s, process %d, ended: %v\n", o.Node.Name, p.PID(), p.Cmd.ProcessState)
	}()
	return report{PID: p.PID(), Alive: true}
}

func (a *agent) signal(ctx context.Context, o order) report {
	if rep := a.look(ctx, o); !rep.Alive {
		return report{PID: o.PID, Error: "no such process was started here, or it has ended"}
	}
	if err := syscall.Kill(o.PID, syscall.Signal(o.Sig)); err != nil {
		return report{PID: o.PID, Error: err.Error()}
	}
	return report{PID: o.PID}
}

func (a *agent) look(_ context.Context, o order) report {
	a.mu.Lock()
	p := a.mu.started[o.PID]
	a.mu.Unlock()
	return report{PID: o.PID, Alive: p != nil && p.Err() == nil}
}

// machine is one of the two, as the driver sees it.
type machine struct {
	name string // 1 or 2
	http *http.Client
}

func newMachine(name string) *machine {
	return &machine{name, &http.Client{Timeout: agentLimit + 5*time.Second}}
}

// controlHost is a machine's address on the link without RDMA.
func controlHost(name string) string { return "10.78.0." + name }

func controlAddr(name, port string) string { return net.JoinHostPort(controlHost(name), port) }

// rdmaAddr is a machine's address on the link with RDMA.
func rdmaAddr(name string) string { return "10.77.0." + name }

func (m *machine) ask(path string, o order) (report, error) {
	b, err := json.Marshal(o)
	if err != nil {
		return report{}, err
	}
	resp, err := m.http.Post("http://"+controlAddr(m.name, agentPort)+path, "application/json", bytes.NewReader(b))
	if err != nil {
		return report{}, fmt.Errorf("machine %s: %w", m.name, err)
	}
	defer resp.Body.Close()
	var rep report
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxAgentBody)).Decode(&rep); err != nil {
		return report{}, fmt.Errorf("machine %s: %w", m.name, err)
	}
	if rep.Error != "" {
		return rep, fmt.Errorf("machine %s: %s %v: %s: %s", m.name, path, o.Argv, rep.Error, rep.Output)
	}
	return rep, nil
}

// shell runs a shell line and returns what it wrote.
func (m *machine) shell(line string, env ...string) (string, error) {
	rep, err := m.ask("/run", order{Argv: []string{"bash", "-c", line}, Env: env})
	return rep.Output, err
}

// must is shell for lines that do not fail.
func (m *machine) must(t *testing.T, line string) string {
	t.Helper()
	out, err := m.shell(line)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// reach waits until the machine's agent answers.
func (m *machine) reach(t *testing.T) {
	t.Helper()
	testwait.AwaitWithin(t, agentReach, "machine "+m.name, func() error {
		_, err := m.shell("true")
		return err
	})
}

// all runs f for each of the items at the same time and joins the errors.
func all[T any](items []T, f func(T) error) error {
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, x := range items {
		wg.Go(func() { errs[i] = f(x) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
