package fabric

// Names of the profiles whose drivers need special commands.
const (
	profileMLX5  = "mlx5"
	profileBNXT  = "bnxt_re"
	profileIRDMA = "irdma"
)

// profiles are the drivers that are known, the last of them those that are not. Sources: the kernel's
// Documentation/networking/device_drivers/ethernet/mellanox/mlx5/counters.rst and the drivers' own tables of names
// (Linux 6.1: mlx5/core/en_stats.c and ib counters.c, bnxt_ethtool.c, bnxt_re/hw_counters.c, ice_ethtool.c, irdma/verbs.c,
// i40e_ethtool.c, ionic_stats.c, rxe_hw_counters.c). A renamed counter is listed under both names.
func profiles() []Profile {
	return []Profile{mlx5(), bnxt(), irdma(), ionic(), rxe(), unknownDriver()}
}

func mlx5() Profile {
	return Profile{
		Name: profileMLX5, Drivers: []string{"mlx5_core"}, Bits32: true,
		Loss: []string{"out_of_sequence", "packet_seq_err", "local_ack_timeout_err", "implied_nak_seq_err",
			"req_transport_retries_exceeded", "rx_icrc_encapsulated"},
		LossSide:   []string{"roce_adp_retrans", "roce_adp_retrans_to", "duplicate_request", "roce_slow_restart", "req_rnr_retries_exceeded", "rnr_nak_retry_err"},
		Timeouts:   []string{"local_ack_timeout_err", "req_transport_retries_exceeded", "roce_adp_retrans", "roce_adp_retrans_to", "roce_slow_restart"},
		EthLoss:    []string{"rx_prio{prio}_discards", "rx_prio{prio}_buf_discard", "rx_prio{prio}_cong_discard"},
		PortLoss:   []string{"rx_discards_phy"},
		PauseRX:    []string{"rx_prio{prio}_pause"},
		PauseTX:    []string{"tx_prio{prio}_pause"},
		PauseUS:    []string{"rx_prio{prio}_pause_duration"},
		Bytes:      []string{"tx_prio{prio}_bytes"},
		Marks:      []string{"np_ecn_marked_roce_packets", "np_cnp_sent", "rp_cnp_handled"},
		StormWarn:  []string{"tx_pause_storm_warning_events"},
		StormError: []string{"tx_pause_storm_error_events"},
		Link:       []string{"rx_crc_errors_phy", "rx_symbol_err_phy", "link_down_events_phy"},
		Hides: map[string]string{
			"qos.ecn": "only NVIDIA's own driver shows DCQCN in sysfs; with the in-tree driver, look at: mlxconfig -d {pci} query | grep ROCE_CC",
		},
		Fix: map[string]string{
			"qos.ecn":  "echo 1 > /sys/class/net/{dev}/ecn/roce_np/enable/{prio}; echo 1 > /sys/class/net/{dev}/ecn/roce_rp/enable/{prio}",
			"qos.dcbx": "mlnx_qos -i {dev} -d os   # or: dcb dcbx set dev {dev} host ieee",
		},
	}
}

func bnxt() Profile {
	return Profile{
		Name: profileBNXT, Drivers: []string{"bnxt_en", "bnxt_re"},
		Loss: []string{"to_retransmits", "seq_err_naks_rcvd", "max_retry_exceeded", "missing_resp", "oos_drop_count",
			"rx_roce_discards", "rx_roce_errors"},
		LossSide: []string{"dup_req", "rnr_naks_rcvd"},
		Timeouts: []string{"to_retransmits", "max_retry_exceeded"},
		PortLoss: []string{"rx_total_discard_pkts", "rx_total_ring_discards", "rx_stat_discard"},
		PauseRX:  []string{"rx_pfc_ena_frames_pri{prio}"},
		PauseTX:  []string{"tx_pfc_ena_frames_pri{prio}"},
		PauseUS:  []string{"pfc_pri{prio}_rx_duration_us"},
		Bytes:    []string{"tx_bytes_pri{prio}"},
		Marks:    []string{"rx_ecn_marked_pkts", "rx_cnp_pkts", "tx_cnp_pkts"},
		Link:     []string{"rx_fcs_err_frames", "link_down_events"},
		Hides: map[string]string{
			"qos.buffer":     "the driver has no buffers in dcbnl: niccli -i {pci} getqos shows them",
			"qos.ecn":        "the driver shows DCQCN only in configfs and its own tool: niccli -i {pci} getqos",
			"counters.storm": "the driver counts no pause storms: the switch's PFC watchdog does",
		},
		Fix: map[string]string{
			"qos.dcbx": "niccli -i {pci} nvm -setoption dcbx_mode -value 0, turn the firmware's LLDP agent off as well, then restart the host",
		},
	}
}

func irdma() Profile {
	return Profile{
		Name: profileIRDMA, Drivers: []string{"ice", "i40e", "irdma"}, PriorityFromToS: true,
		Loss: []string{"ip4InDiscards", "ip6InDiscards", "tcpRetransSegs", "RetransSegs", "Nak Sequence Error",
			"Nak Sequence Error Implied", "RTO", "CRC errors"},
		LossSide: []string{"cnpIgnored", "Rcvd Out of order packets"},
		Timeouts: []string{"tcpRetransSegs", "RetransSegs", "RTO"},
		PortLoss: []string{"rx_dropped.nic", "port.rx_dropped", "port.rx_discards"},
		PauseRX:  []string{"rx_priority_{prio}_xoff.nic", "port.rx_priority_{prio}_xoff_rx"},
		PauseTX:  []string{"tx_priority_{prio}_xoff.nic", "port.tx_priority_{prio}_xoff_tx"},
		Marks:    []string{"RxECNMrkd", "cnpSent", "cnpHandled"},
		Link:     []string{"rx_crc_errors.nic", "mac_local_faults.nic", "port.rx_crc_errors", "port.mac_local_faults"},
		Hides: map[string]string{
			"qos.buffer":     "the driver has no buffers in dcbnl: its firmware sizes them from PFC",
			"qos.ecn":        "the in-tree driver turns DCQCN off and has no setting for it; Intel's own driver has one in /sys/kernel/config/irdma",
			"counters.storm": "the driver counts no pause storms: the switch's PFC watchdog does",
		},
		Fix: map[string]string{
			"qos.ets":   "dcb ets set dev {dev} tc-bw all:0 0:50 {prio}:50   # in DSCP mode",
			"qos.pause": "ethtool -A {dev} rx off tx off",
			"qos.dcbx":  "ethtool --set-priv-flags {dev} fw-lldp-agent off   # this resets PFC and ETS",
		},
	}
}

func ionic() Profile {
	return Profile{
		Name: "ionic", Drivers: []string{"ionic", "ionic_rdma"},
		PortLoss: []string{"frames_rx_dropped", "hw_rx_dropped"},
		PauseRX:  []string{"frames_rx_pripause"},
		PauseTX:  []string{"frames_tx_pripause"},
		PauseUS:  []string{"rx_pripause_{prio}_1us_count"},
		Link:     []string{"frames_rx_bad_fcs"},
		Hides: map[string]string{
			"qos.dcb":        "the driver has no dcbnl: nicctl show qos tells what the firmware does; set OBJ_RDMA_TRAFFIC_CLASS and OBJ_S3_RDMA_TRAFFIC_CLASS to match",
			"qos.ecn":        "check with: nicctl show dcqcn",
			"counters.storm": "the driver counts no pause storms: the switch's PFC watchdog does",
			"counters.known": "the names of its RDMA counters come from the firmware and are not known here",
		},
	}
}

func rxe() Profile {
	return Profile{
		Name: "rxe", Drivers: []string{driverRXE}, Soft: true,
		Loss:     []string{"out_of_seq_request", "rcvd_seq_err", "completer_retry_err", "retry_exceeded_err", "send_err"},
		LossSide: []string{"duplicate_request"},
		Timeouts: []string{"completer_retry_err", "retry_exceeded_err", "send_err"},
		LinkHW:   []string{"link_downed"},
		Hides: map[string]string{
			"qos.dcb":        "an emulated device has no PFC: use an adapter with RoCE v2",
			"qos.ecn":        "an emulated device has no DCQCN",
			"counters.storm": "an emulated device sends no PFC frames",
		},
	}
}

func unknownDriver() Profile {
	return Profile{Name: "unknown", Hides: map[string]string{
		"counters.known": "pfc-check does not know this driver's loss counters",
		"counters.storm": "pfc-check does not know whether this driver counts pause storms",
		"qos.ecn":        "pfc-check does not know how this driver reports DCQCN",
	}}
}
