package node

import "github.com/coreos/go-systemd/v22/daemon"

// notifyStarting shows the current step of the start in systemctl status.
func (p *process) notifyStarting(step string) { p.notify("STATUS=Starting: " + step) }

// notifyReady tells systemd that the ports answer. It does not mean that the cluster has formed or has a quorum: the first
// node to start after a power cut must not hold up its machine's boot until the others return.
func (p *process) notifyReady() {
	p.notify(daemon.SdNotifyReady + "\nSTATUS=Listening: S3 on " + p.cfg.S3 + ", admin on " + p.cfg.Admin)
}

// notifyStopping tells systemd that the shutdown has begun.
func (p *process) notifyStopping() { p.notify(daemon.SdNotifyStopping + "\nSTATUS=Stopping") }

// notify sends a message of sd_notify(3). It does nothing unless NOTIFY_SOCKET is set.
func (p *process) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		p.cfg.Log.Warn("cannot notify systemd", "state", state, "error", err)
	}
}
