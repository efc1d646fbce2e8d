# Alerts on what pfc-check --prometheus writes (docs/operations/fabric.md), read by node_exporter's textfile collector, and
# on what objstore exports itself.
groups:
  - name: objstore-pfc-check
    rules:
      - alert: RDMAPacketsLost
        expr: objstore_pfc_check_result{check=~"watch.loss|active.loss",verdict="FAIL"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }} of {{ $labels.host }} loses RDMA packets: the fabric is not lossless"
      - alert: RDMALosslessPriorityDiscards
        expr: objstore_pfc_check_result{check="watch.discards",verdict="FAIL"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }} of {{ $labels.host }} drops frames of the lossless priority"
      - alert: RDMAPauseStorm
        expr: objstore_pfc_check_result{check=~"watch.storm|counters.storm",verdict="FAIL"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }} of {{ $labels.host }} paused the switch until pause storm protection intervened"
      - alert: RDMAPaused
        expr: objstore_pfc_check_result{check="watch.paused",verdict=~"WARN|FAIL"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} of {{ $labels.host }} is paused by its switch for more than 1 % of the time"
      - alert: RDMAHostPausesSwitch
        expr: objstore_pfc_check_result{check="watch.pausing",verdict="WARN"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} of {{ $labels.host }} cannot keep up with incoming traffic and is pausing the switch"
      - alert: RDMALinkTrouble
        expr: objstore_pfc_check_result{check="watch.link",verdict="FAIL"} == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }} of {{ $labels.host }} is down or has corrupted frames"
      - alert: RDMAConfigurationDrift
        expr: objstore_pfc_check_result{check="watch.drift",verdict="WARN"} == 1
        labels: {severity: warning}
        annotations:
          summary: "the fabric configuration of {{ $labels.host }} has changed"
      - alert: RDMACheckFailed
        expr: objstore_pfc_check_status == 2
        labels: {severity: critical}
        annotations:
          summary: "pfc-check of {{ $labels.instance }} reports FAIL"
      - alert: RDMACheckOld
        expr: time() - objstore_pfc_check_taken_seconds > 3600
        labels: {severity: warning}
        annotations:
          summary: "pfc-check of {{ $labels.instance }} has not written a result for an hour"
  # The same from the counters that objstore itself exports on its admin port, where RDMA devices are. A counter that a
  # driver does not have has no series, so that these alerts say nothing about it: objstore pfc-check names what is not
  # measured.
  - name: objstore-fabric
    rules:
      - alert: ObjstoreRDMAPacketsLost
        expr: sum by (instance, port) (increase(objstore_pfc_loss_total{counter!~"duplicate_request|req_rnr_retries_exceeded|rnr_nak_retry_err|dup_req|rnr_naks_rcvd|cnpIgnored|Rcvd Out of order packets",counter!~"local_ack_timeout_err|req_transport_retries_exceeded|roce_adp_retrans|roce_adp_retrans_to|roce_slow_restart|to_retransmits|max_retry_exceeded|tcpRetransSegs|RetransSegs|RTO|completer_retry_err|retry_exceeded_err|send_err"}[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.port }} of {{ $labels.instance }} loses RDMA packets: the fabric is not lossless"
      - alert: ObjstoreRDMALosslessPriorityDiscards
        expr: sum by (instance, interface, priority) (increase(objstore_pfc_discards_total{priority!=""}[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.interface }} of {{ $labels.instance }} drops frames of the lossless priority"
      # These counters also grow without RoCE loss.
      - alert: ObjstoreRDMAPossibleLoss
        expr: sum by (instance, port, counter) (increase(objstore_pfc_loss_total{counter=~"duplicate_request|req_rnr_retries_exceeded|rnr_nak_retry_err|dup_req|rnr_naks_rcvd|cnpIgnored|Rcvd Out of order packets"}[10m]) or increase(objstore_pfc_discards_total{priority=""}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.counter }} is increasing on {{ $labels.port }} of {{ $labels.instance }}"
      # Any dead client causes timeouts, so one burst of them is not reported.
      - alert: ObjstoreRDMATimeouts
        expr: sum by (job) (increase(objstore_pfc_loss_total{counter=~"local_ack_timeout_err|req_transport_retries_exceeded|roce_adp_retrans|roce_adp_retrans_to|roce_slow_restart|to_retransmits|max_retry_exceeded|tcpRetransSegs|RetransSegs|RTO|completer_retry_err|retry_exceeded_err|send_err"}[10m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "RDMA requests keep timing out: unless another alert reports loss, look for clients with dead or unreachable ports"
      - alert: ObjstoreRDMAPauseStorm
        expr: sum by (instance, interface) (increase(objstore_pfc_storms_total[10m]) or increase(objstore_pfc_storm_warnings_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.interface }} of {{ $labels.instance }} paused the switch for too long"
      - alert: ObjstoreRDMAPaused
        expr: sum by (instance, interface) (rate(objstore_pfc_paused_seconds_total[5m])) > 0.01
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.interface }} of {{ $labels.instance }} is paused by its switch for more than 1 % of the time"
      - alert: ObjstoreRDMAPausedMuch
        expr: sum by (instance, interface) (rate(objstore_pfc_paused_seconds_total[5m])) > 0.05
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.interface }} of {{ $labels.instance }} is paused by its switch for more than 5 % of the time"
      - alert: ObjstoreRDMAPausedUntimed
        expr: sum by (instance, interface) (rate(objstore_pfc_pauses_received_total[5m])) > 0 unless sum by (instance, interface) (objstore_pfc_paused_seconds_total) >= 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.interface }} of {{ $labels.instance }} is paused by its switch; its driver does not report the duration"
      - alert: ObjstoreRDMAHostPausesSwitch
        expr: sum by (instance, interface) (rate(objstore_pfc_pauses_sent_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.interface }} of {{ $labels.instance }} cannot keep up with incoming traffic and is pausing the switch"
      - alert: ObjstoreRDMALinkTrouble
        expr: sum by (instance, port) (increase(objstore_pfc_link_faults_total[10m]) or increase(objstore_pfc_port_faults_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.port }} of {{ $labels.instance }} went down or has corrupted frames"
      - alert: ObjstoreRDMAFabricDrift
        expr: objstore_pfc_kept_drift > 0
        labels: {severity: warning}
        annotations:
          summary: "the fabric configuration of {{ $labels.instance }} has changed since the last pfc-check: objstore admin info names the changes"
      - alert: ObjstoreRDMAFabricNotProved
        expr: objstore_pfc_kept_status >= 2
        labels: {severity: warning}
        annotations:
          summary: "the last pfc-check on {{ $labels.instance }} did not prove that its fabric is lossless"
      - alert: ObjstoreRDMAFabricCheckOld
        expr: time() - objstore_pfc_kept_taken_seconds > 90 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the last pfc-check on {{ $labels.instance }} was more than 90 days ago"
      - alert: ObjstoreRDMACountersStale
        expr: time() - objstore_pfc_sampled_seconds > 120
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has not read its fabric's counters for two minutes"
