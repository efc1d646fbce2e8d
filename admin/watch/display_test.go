package watch

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// onTerminal returns what f writes to a pseudo-terminal of some width.
func onTerminal(t *testing.T, width uint16, f func(terminal *os.File)) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	defer master.Close()
	must(unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	must(err)
	terminal, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	must(err)
	must(unix.IoctlSetWinsize(int(terminal.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 24, Col: width}))
	f(terminal)
	must(terminal.Close())
	out, _ := io.ReadAll(master) // ends with EIO, because the other side is closed
	return string(out)
}

func TestTheBarIsRedrawnInPlaceAndFitsTheTerminal(t *testing.T) {
	const first, second = "25% 25.0 MiB of 100 MiB, 3 moves left, 1.0 MiB/s, ETA 1m15s", "50% 50.0 MiB of 100 MiB, 3 moves left, 1.0 MiB/s, ETA 50s"
	for width, frames := range map[uint16][2]string{
		120: {"[#######-----------------------] " + first, "[###############---------------] " + second},
		80:  {"[###----------] " + first, "[######-------] " + second},
		0:   {"[###----------] " + first, "[######-------] " + second},
		30:  {first[:29], second[:29]},
	} {
		got := onTerminal(t, width, func(terminal *os.File) {
			d := NewDisplay(terminal, "xterm", true)
			r := moving(25, 75)
			d.status(&r)
			r = moving(50, 50)
			r.Holds = []string{"n2 is down"}
			d.notes[r.Holds[0]] = note{} // since long ago
			d.status(&r)
			d.clear()
		})
		if want := eraseLine + frames[0] + eraseLine + "n2 is down\r\n" + eraseLine + frames[1] + eraseLine; got != want {
			t.Errorf("width %d:\n got %q\nwant %q", width, got, want)
		}
	}
}

func TestADumbTerminalGetsPlainLinesAndAQuietPipeNothing(t *testing.T) {
	r := moving(25, 75)
	got := onTerminal(t, 80, func(terminal *os.File) { NewDisplay(terminal, "dumb", false).status(&r) })
	if !strings.HasPrefix(got, "25% ") || !strings.HasSuffix(got, "\n") {
		t.Errorf("a dumb terminal got %q", got)
	}
	var pipe strings.Builder
	NewDisplay(&pipe, "xterm", true).status(&r)
	if pipe.Len() > 0 {
		t.Errorf("a quiet pipe got %q", pipe.String())
	}
}
