package rdmasetup

import (
	"testing"
)

func TestTheTransferMemoryIsDividedInProportionAndNeverOverdrawn(t *testing.T) {
	want := map[string]int64{PoolObject: 320 << 20, PoolShards: 96 << 20, PoolOffers: 96 << 20, PoolRepair: 48 << 20}
	least := map[string]int64{PoolObject: leastObject, PoolShards: leastShards, PoolOffers: leastOffers, PoolRepair: leastRepair}
	for _, mib := range []int64{62, 64, 126, 300, 510, 560, 2046} {
		r := &RDMA{parts: map[string]int64{}}
		r.divide(mib<<20, want)
		var sum int64
		for name, n := range r.parts {
			sum += n
			if n < least[name] || ((mib <= 560 || name == PoolRepair) && n > want[name]) || (mib >= 560 && n < want[name]) || n%poolUnit != 0 {
				t.Errorf("%d MiB: %s has %d bytes, expected %d to %d", mib, name, n, least[name], want[name])
			}
		}
		if sum > mib<<20 || sum < (mib-4)<<20 {
			t.Errorf("%d MiB: %d bytes are given out", mib, sum)
		}
	}
}
