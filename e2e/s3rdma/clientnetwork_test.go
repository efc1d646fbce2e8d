package s3rdma

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/verbs/double"
)

// startWithPorts starts one node whose emulated adapters are described by devices.
func startWithPorts(t *testing.T, devices string, env ...string) *cluster {
	t.Helper()
	return start(t, 1, append(double.Env(nil, double.Lib(), needDevice(t), devices), env...)...)
}

// benchFrom moves and verifies two objects from a client host with the given adapters. It fails unless all went over RDMA.
func (c *cluster) benchFrom(devices, op string, flags ...string) (string, error) {
	args := []string{"rdma-bench", "--endpoint", c.nodes[0].url(), "--op", op, "--via", "rdma", "--verify", "--sizes", "1100000", "--count", "2",
		"--rounds", "1", "--concurrency", "1"}
	cmd := exec.CommandContext(c.t.Context(), c.bin, append(args, flags...)...)
	cmd.Env = append(double.Env(os.Environ(), double.Lib(), c.fabric, devices), "AWS_ACCESS_KEY_ID="+c.accessKey, "AWS_SECRET_ACCESS_KEY="+c.secretKey)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// expectBodies runs PUTs and GETs, and expects every RDMA access to be of the transport and, unless it is empty, to satisfy valid.
func (c *cluster) expectBodies(devices, transport string, valid func(double.Access) bool, flags ...string) {
	c.t.Helper()
	before, err := double.Accesses(c.fabric)
	must.Succeed(c.t, err)
	for _, op := range []string{"put", "get"} {
		if out, err := c.benchFrom(devices, op, flags...); err != nil {
			c.t.Fatalf("%s from %s with %v: %v\n%s", op, devices, flags, err, out)
		}
	}
	all, err := double.Accesses(c.fabric)
	if err != nil || len(all) == len(before) {
		c.t.Fatalf("the device reports no access: %v", err)
	}
	for _, a := range all[len(before):] {
		if a.Transport != transport || (valid != nil && a.Bytes > 0 && !valid(a)) {
			c.t.Fatalf("from %s with %v: unexpected access %+v", devices, flags, a)
		}
	}
}

func TestInfiniBandCarriesClientBodies(t *testing.T) {
	for _, f := range []struct{ name, server, client string }{{"by LID", "", ""}, {"the server needs a GRH", "/grh", ""}, {"the client needs a GRH", "", "/grh"}} {
		t.Run(f.name, func(t *testing.T) {
			c := startWithPorts(t, "mlx5_0@/lid=1/pkeys=0x7fff+0x8012"+f.server, "OBJ_S3_RDMA_INFINIBAND=trusted", "OBJ_S3_RDMA_DIRECT=on")
			for _, transport := range []string{"dc", "rc"} {
				c.expectBodies("mlx5_0@/lid=7/pkeys=0x7fff+0x8001+0x8012"+f.client, transport, func(a double.Access) bool {
					return a.Responder.LID == 7 && a.Responder.PKey == 0x8012 && a.Responder.SL == 2 && a.Requester.GRH == (f.server+f.client != "")
				}, "--transport", transport, "--pkey", "0x8012", "--service-level", "2")
			}
		})
	}
}

func TestInfiniBandClientsNeedATrustedInfiniBandPort(t *testing.T) {
	for setting, devices := range map[string]string{"off": "mlx5_0@/lid=1", "trusted": "mlx5_0@10.77.0.1"} {
		t.Run(setting, func(t *testing.T) {
			c := startWithPorts(t, devices, "OBJ_S3_RDMA_INFINIBAND="+setting)
			for _, transport := range []string{"dc", "rc"} {
				if out, _ := c.benchFrom("mlx5_0@/lid=7/grh", "put", "--transport", transport); !strings.Contains(out, "declined lid 2") {
					t.Errorf("%s: %s", transport, out)
				}
			}
		})
	}
}

func TestALIDDoesNotOpenAnotherHostsRoCEMemory(t *testing.T) {
	for name, devices := range map[string]string{"Ethernet": "mlx5_0@10.77.0.1", "both link layers": "mlx5_0@10.77.0.1,mlx5_1@/lid=1"} {
		t.Run(name, func(t *testing.T) {
			c := startWithPorts(t, devices, "OBJ_S3_RDMA_INFINIBAND=trusted")
			cl := c.client(0, nil)
			c.bucket(cl, "bucket")
			token := strings.Replace(c.token(c.buffer(cl, 4096), 0, 4096), ":0000:", ":0007:", 1)
			for range 2 { // ports may take turns
				if a, err := c.raw(t.Context(), 0, mismatched, "PUT", "/bucket/key", "", "UNSIGNED-PAYLOAD", "x-amz-rdma-token", token); err != nil || a.status < 400 {
					t.Errorf("%v, %v", a, err)
				}
			}
			c.absent("key")
		})
	}
}

func TestAFrontEndNetworkWorksWithTheAdvisedSettings(t *testing.T) {
	const server, client = "mlx5_0@10.88.0.1", "mlx5_0@10.88.0.10" // HTTP cannot leave from the client's RDMA address
	var advised []string
	t.Run("denied", func(t *testing.T) {
		c := startWithPorts(t, server)
		for _, transport := range []string{"dc", "rc"} {
			out, _ := c.benchFrom(client, "put", "--transport", transport)
			if !strings.Contains(out, "403 AccessDenied") || !strings.Contains(out, "at 10.88.0.10, and the request came from "+clientAddr) {
				t.Fatalf("%s: %s", transport, out)
			}
			advised = regexp.MustCompile(`OBJ_\w+=\S+`).FindAllString(out, -1)
		}
	})
	c := startWithPorts(t, server, advised...)
	for _, transport := range []string{"dc", "rc"} {
		c.expectBodies(client, transport, nil, "--transport", transport)
	}
}

func TestAClientWithSeveralAdaptersUsesItsRouteAndClass(t *testing.T) {
	const devices = "mlx5_0@/lid=7,mlx5_1@10.88.0.10/rate=400,mlx5_2@10.89.0.10,mlx5_2:2@" + clientAddr
	c := start(t, 1, "OBJ_S3_RDMA_TRAFFIC_CLASS=106", "OBJ_S3_RDMA_SERVICE_LEVEL=3")
	marked := func(class, level uint8) func(double.Access) bool {
		return func(a double.Access) bool {
			r := a.Responder
			return r.Device == "mlx5_2" && r.Port == 2 && r.TrafficClass == class && r.SL == level
		}
	}
	c.expectBodies(devices, "dc", marked(160, 5), "--traffic-class", "160", "--service-level", "5")
	c.expectBodies(devices, "rc", marked(106, 3), "--transport", "rc")
}

func TestADCClientUsesRCAtANodeWithoutDC(t *testing.T) {
	for _, decline := range []string{"error", "ok"} {
		t.Run(decline, func(t *testing.T) {
			startWithPorts(t, "mlx5_0@10.77.0.1/nodc", "OBJ_S3_RDMA_DECLINE="+decline).expectBodies("mlx5_0@"+clientAddr, "rc", nil)
		})
	}
}

func TestAClientUsesHTTPAtANodeThatFailedItsSelfTest(t *testing.T) {
	must.Succeed(t, double.SetFaults(needDevice(t), "lose loopback 0 -1"))
	if out, _ := start(t, 1).benchFrom("mlx5_0@"+clientAddr, "put"); !strings.Contains(out, "2200000 over HTTP, declined self_test 2") {
		t.Error(out)
	}
}

func TestAClientUsesRCAtANodeThatFailedOnlyItsDCSelfTest(t *testing.T) {
	must.Succeed(t, double.SetFaults(needDevice(t), "lose dc-loopback 0 -1"))
	start(t, 1).expectBodies("mlx5_0@"+clientAddr, "rc", nil)
}
