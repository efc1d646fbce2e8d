package main

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// Each node has an address for TCP and two RDMA ports, each in a subnet of its own. The client has
// one address for both purposes, and each port has a route to it through a router. The routers need
// not exist: the emulated device sends no packets, and the nodes only look at the routes.

const clientAddress = "10.77.0.10"

// ports are the RDMA devices of every node.
var ports = [...]string{"mlx5_0", "mlx5_1"}

func nodeAddress(node int) string { return fmt.Sprint("10.77.0.", node+1) }

func portAddress(node, port int) string { return fmt.Sprintf("10.%d.0.%d", 81+port, node+1) }

// nodeDevices describes a node's ports to the emulated device.
func nodeDevices(node int) string {
	var devices []string
	for port, name := range ports {
		devices = append(devices, name+"@"+portAddress(node, port))
	}
	return strings.Join(devices, ",")
}

// connectNetworks connects this process to the nodes' network namespace, which process pid holds
// and the command prefix enter enters.
func connectNetworks(pid string, enter []string) error {
	if err := runIP(nil, "link add client type veth peer name nodes netns "+pid,
		"address add "+clientAddress+"/24 dev client", "link set client up"); err != nil {
		return err
	}
	steps := []string{"link set lo up", "link set nodes up", "link add rail0 type veth peer name rail1"}
	for node := range nodeCount {
		steps = append(steps, "address add "+nodeAddress(node)+"/32 dev nodes")
	}
	// Only TCP goes straight to the client.
	steps = append(steps, "rule add from 10.77.0.0/24 lookup 100", "route add 10.77.0.0/24 dev nodes table 100",
		"link set rail0 up", "link set rail1 up")
	for port := range ports {
		for node := range nodeCount {
			steps = append(steps, fmt.Sprintf("address add %s/24 dev rail%d", portAddress(node, port), port))
		}
		steps = append(steps, fmt.Sprintf("route add %s via 10.%d.0.254 metric %d", clientAddress, 81+port, 101+port))
	}
	return runIP(enter, steps...)
}

func runIP(prefix []string, steps ...string) error {
	for _, step := range steps {
		args := slices.Concat(prefix, strings.Fields("ip "+step))
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("ip %s: %w: %s", step, err, out)
		}
	}
	return nil
}
