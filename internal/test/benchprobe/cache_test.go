package benchprobe

import (
	"testing"
)

func TestWarmRepeatsUntilTheDrivesAreQuiet(t *testing.T) {
	for _, coldPasses := range []int{0, 2, maxWarmPasses} {
		passes := 0
		err := Warm(func() (requested, fromDrive int64, err error) {
			passes++
			if passes <= coldPasses {
				return 1000, 20, nil
			}
			return 1000, 5, nil
		})
		if passes != min(coldPasses+1, maxWarmPasses) || (err != nil) != (coldPasses == maxWarmPasses) {
			t.Errorf("%d cold passes: ended after %d with %v", coldPasses, passes, err)
		}
	}
}
