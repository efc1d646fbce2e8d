package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

const lanPrefix = "10.88.0."

// LAN is a bridge with one network namespace for each machine.
//
// Nodes that share a namespace cannot be told apart by a packet filter, because their connections
// leave from the same address. On a LAN, each machine filters what it receives, so a test can break
// one direction of one link, or one port. The test is a client on the bridge, and no Cut applies to it.
type LAN struct {
	machines []*Machine
}

// Machine is one network namespace of a LAN.
type Machine struct {
	Host string // its IPv4 address

	holder *exec.Cmd // keeps the namespace while no node runs
}

// NewLAN creates a LAN in this process's network namespace, which must be the test's own: see
// Isolate.
func NewLAN() (*LAN, error) {
	if !Isolated() {
		return nil, errors.New("a LAN needs its own network namespace: begin the test with Isolate")
	}
	return &LAN{}, script([]string{"ip", "-batch", "-"},
		"link add lan type bridge", "address add "+lanPrefix+"254/24 dev lan", "link set lan up")
}

// Add connects a new machine.
func (l *LAN) Add() (*Machine, error) {
	number := len(l.machines) + 1
	m := &Machine{Host: lanPrefix + strconv.Itoa(number), holder: exec.Command("sleep", "infinity")}
	m.holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err := m.holder.Start(); err != nil {
		return nil, fmt.Errorf("create a network namespace: %w", err)
	}
	l.machines = append(l.machines, m)
	if err := script([]string{"ip", "-batch", "-"},
		fmt.Sprintf("link add port%d type veth peer name eth0 netns %d", number, m.holder.Process.Pid),
		fmt.Sprintf("link set port%d master lan up", number)); err != nil {
		return nil, err
	}
	return m, script(append(m.Prefix(), "ip", "-batch", "-"),
		"link set lo up", "address add "+m.Host+"/24 dev eth0", "link set eth0 up")
}

// Close removes the machines. Stop their nodes first.
func (l *LAN) Close() {
	for _, m := range l.machines {
		_ = m.holder.Process.Kill() // it fails only if the holder has ended
		_ = m.holder.Wait()         // it reports the kill
	}
}

// Prefix returns a command that runs its arguments on the machine.
func (m *Machine) Prefix() []string {
	return []string{"nsenter", "--net", "--target", strconv.Itoa(m.holder.Process.Pid)}
}

// Cut selects packets from one machine that another does not receive.
type Cut struct {
	From       *Machine
	Port       int  // only TCP and UDP packets to this port; 0 selects all
	LargerThan int  // only packets of more bytes than this, as with a wrong MTU
	Percent    int  // only this share of the packets, chosen at random; 0 selects all
	Reject     bool // answer with an error, as a closed port does, instead of with silence
}

// Filter replaces the machine's cuts in one step. They also apply to open connections.
func (m *Machine) Filter(cuts ...Cut) error {
	lines := []string{"flush ruleset", "add table ip faults",
		"add chain ip faults input { type filter hook input priority 0; }"}
	for _, cut := range cuts {
		rule := "add rule ip faults input ip saddr " + cut.From.Host
		if cut.Port != 0 {
			rule += fmt.Sprintf(" meta l4proto { tcp, udp } th dport %d", cut.Port)
		}
		if cut.LargerThan != 0 {
			rule += fmt.Sprintf(" meta length > %d", cut.LargerThan)
		}
		if cut.Percent != 0 {
			rule += fmt.Sprintf(" numgen random mod 100 < %d", cut.Percent)
		}
		if cut.Reject {
			lines = append(lines, rule+" ip protocol tcp reject with tcp reset", rule+" reject")
		} else {
			lines = append(lines, rule+" drop")
		}
	}
	return script(append(m.Prefix(), "nft", "-f", "-"), lines...)
}

// DisableOffload makes the machine send each TCP segment as a packet of its own. Otherwise a Cut sees
// several small segments as one large packet, which no switch does.
func (m *Machine) DisableOffload() error {
	return script(append(m.Prefix(), "ip", "-batch", "-"), "link set eth0 gso_max_segs 1")
}

// script runs a command with lines as its input.
func script(argv []string, lines ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+os.Getenv("PATH")+":/usr/sbin:/sbin")
	input := strings.Join(lines, "\n") + "\n"
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s%s", cmd, err, input, out)
	}
	return nil
}
