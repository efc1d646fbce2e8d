package fabricwatch

import (
	"testing"

	"objstore/internal/config"
	"objstore/internal/fabric"
)

func TestANodeReportsItsSettingsToPFCCheck(t *testing.T) {
	settings, err := config.Load([]string{"OBJ_S3_RDMA_TRAFFIC_CLASS=96", "OBJ_S3_RDMA_SERVICE_LEVEL=2", "OBJ_RDMA_PKEY=0x8012"})
	if err != nil {
		t.Fatal(err)
	}
	w := &Watcher{deps: Deps{Settings: settings}}
	got := w.system().Settings
	if got == nil || got.S3 != (fabric.Marking{TrafficClass: 96, ServiceLevel: 2}) || got.PKey != 0x8012 {
		t.Errorf("%+v", got)
	}
}
