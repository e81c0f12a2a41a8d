# Alerts about a Chancery cluster, for Prometheus:
#
#   rule_files: [chancery.rules.yml]
#   scrape_configs:
#     - job_name: chancery
#       static_configs: [{targets: ["n1:7604", "n2:7604", "n3:7604"]}]
#
# The job may have any name. Set listen.metrics, which is 127.0.0.1:7604 by default. Every node
# reports on all keys, so rules about keys take the maximum. Each alert has a command to start with.
#
# The first group covers every problem of `chancery status`, and nodes that are down. The others add
# detail and compliance controls, so one cause can raise an alert there too.
groups:
  - name: chancery-status
    rules:
      - alert: ChanceryCriticalProblem
        expr: max by (job, code) (chancery_problems{severity="critical"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The cluster has the critical problem {{ $labels.code }}."
          command: chancery status

      - alert: ChanceryProblem
        expr: max by (job, code) (chancery_problems{severity="warning"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster has the problem {{ $labels.code }}."
          command: chancery status

      # `up` for each target that is, or has ever been, a node. The rule reads its own result, so it
      # recognizes a dead node until the target is deleted, even after Prometheus was off for hours.
      - record: chancery:node:up
        expr: up and (chancery_cluster_term or last_over_time(chancery:node:up[6h]))

      # The other nodes know the members. They report a node whose target has disappeared, as with
      # Kubernetes service discovery, and ignore a removed node that is still a target.
      - alert: ChanceryNodeDown
        expr: max by (job) (chancery_problems{code="node_unreachable"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} nodes do not respond to the other nodes."
          command: chancery status

      # The second operand detects a dead cluster while another job's cluster is running.
      - alert: ChanceryClusterDown
        expr: absent(chancery_cluster_term) or on () max by (job) (chancery:node:up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape any node. If all are down, nothing is signed, and CRLs and OCSP are unavailable.
          command: chancery status

      - alert: ChanceryScrapeFailed
        expr: chancery:node:up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}. If you removed that node, delete its target."
          command: chancery status

  - name: chancery-keys
    interval: 1m
    rules:
      - record: chancery:report_within_policy:ratio
        expr: min(chancery_report_keys_within_policy / (chancery_report_keys > 0))

      - alert: ChanceryKeysOutsidePolicy
        expr: chancery:report_within_policy:ratio < 0.95
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the keys comply with their policy."
          command: chancery report rotation
          controls: "OWASP NHI7:2025; NIST CSF 2.0 PR.AA-01; NIST SP 800-57 Part 1 Rev. 5, 5.3"

      - alert: ChanceryRotationOverdue
        expr: max(chancery_report_findings{code="rotation_overdue"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys are older than their policy allows."
          command: chancery report rotation
          controls: "OWASP NHI7:2025; NIST CSF 2.0 PR.AA-01; NIST SP 800-57 Part 1 Rev. 5, 5.3"

      - alert: ChanceryNeverRotated
        expr: max(chancery_report_findings{code="never_rotated"}) > 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} keys have been in use for over a year and were never rotated."
          command: chancery report rotation
          controls: "OWASP NHI7:2025; NIST CSF 2.0 PR.AA-01"

      - alert: ChanceryRotationWaits
        expr: max(chancery_report_findings{code="rotation_waits"}) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} rotations have waited a day for registered verifiers to update their public keys."
          command: chancery rotation list
          controls: "NIST SP 800-57 Part 1 Rev. 5, 8.2.3; NIST CSF 2.0 PR.AA-04"

      - alert: ChanceryRotationPaused
        expr: max(chancery_report_findings{code="rotation_paused"}) > 0
        for: 7d
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} rotations have been paused for a week."
          command: chancery rotation list
          controls: "NIST SP 800-57 Part 1 Rev. 5, 8.2.3"

      - alert: ChanceryKeyWithoutOwner
        expr: max(chancery_report_findings{code="no_owner"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys have no owner."
          command: chancery report rotation
          controls: "OWASP NHI1:2025; NIST CSF 2.0 PR.AA-01"

      - alert: ChanceryPurposeExpired
        expr: max(chancery_report_findings{code="purpose_expired"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys are overdue for review. Each key's owner must confirm that the key is still needed."
          command: chancery report rotation
          controls: "OWASP NHI1:2025; NIST CSF 2.0 PR.AA-05; NIST SP 800-57 Part 1 Rev. 5, 8.3"

      - alert: ChanceryKeyUnused
        expr: max(chancery_report_findings{code="unused"}) > 0
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $value }} keys have signed nothing for 90 days."
          command: chancery report rotation
          controls: "OWASP NHI1:2025; NIST SP 800-57 Part 1 Rev. 5, 8.3"

      - alert: ChanceryNoActiveVersion
        expr: max(chancery_report_findings{code="no_active_version"}) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} keys have no active version."
          command: chancery status
          controls: "NIST SP 800-57 Part 1 Rev. 5, 7"

      - alert: ChanceryInstanceLost
        expr: max(chancery_problems{code="instance_lost"}) > 0 or max(chancery_provision_missing) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} key pairs are missing from their HSM partition."
          command: chancery status
          controls: "NIST SP 800-57 Part 1 Rev. 5, 7; NIST SP 800-207, 2.1 tenet 5"

      # The metric has already waited two minutes.
      - alert: ChanceryLeakedCertificateTrusted
        expr: max by (job) (chancery_leaked_certificate_verifiers) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} machines of required consumers may still accept a compromised certificate."
          command: chancery status
          controls: "NIST SP 800-57 Part 1 Rev. 5, 8.3.5; NIST CSF 2.0 PR.AA-01"

      - alert: ChanceryKeyUnavailable
        expr: max(chancery_custody_problems{code="key_unavailable",severity="critical"}) > 0 or max(chancery_custody_problems{code="no_key_pair"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} keys cannot sign because no running node has their private key."
          command: chancery status

      - alert: ChanceryPinnedKeyRotates
        expr: max(chancery_custody_problems{code="pinned_key_rotates"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys that verifiers may have pinned are about to rotate."
          command: chancery status

      - alert: ChanceryKeyWrappable
        expr: max(chancery_custody_problems{code="key_wrappable"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys are in an HSM that can export them, although their policy forbids that."
          command: chancery status

      - alert: ChancerySharedKeyExposed
        expr: max(chancery_custody_problems{code="shared_key_exposed"}) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} key versions are still trusted, although a compromised node had a copy of their private key."
          command: chancery status

      - alert: ChancerySharedKeyLacksHolders
        expr: max(chancery_custody_problems{code="holder_missing"}) > 0 or max(chancery_custody_problems{code="single_holder"}) > 0 or max(chancery_custody_problems{code="transfer_stuck"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Fewer nodes than intended have a copy of a shared key."
          command: chancery status

      - alert: ChanceryImportNeedsAction
        expr: max(chancery_custody_problems{code="crl_import_incomplete"}) > 0 or max(chancery_custody_problems{code="imported_certificate_expiring"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A CRL import is incomplete, or an imported certificate expires within 30 days."
          command: chancery status

      - alert: ChanceryKeyExtractable
        expr: max(chancery_report_findings{code="extractable"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} private keys can be extracted from their key store."
          command: chancery report inventory
          controls: "OWASP NHI2:2025; NIST SP 800-57 Part 1 Rev. 5, 6.2"

  - name: chancery-nodes
    rules:
      # In a partition, the leader can be among the nodes that Prometheus cannot scrape.
      - alert: ChanceryNoLeader
        expr: sum(chancery_cluster_leader) < 1 and on () chancery_problems{code="no_leader"} > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has no leader. Changes fail, and nodes stop signing when their time-limited permission to sign expires.
          command: chancery status

      # A stopped peer is unreachable too, but causes no link_down.
      - alert: ChanceryLinkDown
        expr: chancery_cluster_peer_reachable == 0 and on (job, instance) chancery_problems{code="link_down"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the node {{ $labels.peer }}. Check the network between them."
          command: chancery status

      - alert: ChanceryDiskSlow
        expr: chancery_disk_too_slow == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} syncs so slowly that requests fail."
          command: chancery status

      - alert: ChanceryKeyStoreSlow
        expr: chancery_keystore_too_slow == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The key store of {{ $labels.instance }} signs so slowly that requests fail."
          command: chancery status

      - alert: ChanceryNodeCannotSign
        expr: chancery_cluster_lease_usable == 0 unless chancery_cluster_signer == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot sign, because the leader has not renewed its permission to sign (lease)."
          command: chancery status

      - alert: ChanceryBackupFailed
        expr: chancery_backup_ok == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The backups of {{ $labels.instance }} are failing or overdue."
          command: chancery status

      - alert: ChanceryNoBackupNode
        expr: max(chancery_evidence_problems{code="no_backup_node"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Backups are enabled, but no running node has a backup directory.
          command: chancery status

      - alert: ChanceryAuditRecordsLost
        expr: max(chancery_evidence_problems{code="audit_records_lost"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "The audit journals of {{ $value }} nodes were deleted, truncated or replaced."
          command: chancery status

      - alert: ChanceryAuditJournalDamaged
        expr: max(chancery_evidence_problems{code="audit_journal_damaged"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: "The audit journals of {{ $value }} nodes have a missing or altered file."
          command: chancery status

      - alert: ChanceryAuditRetentionBlocked
        expr: max(chancery_evidence_problems{code="audit_retention_blocked"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes cannot delete the audit records that are older than audit_retention."
          command: chancery status

      - alert: ChanceryArchiveFileUnavailable
        expr: max(chancery_evidence_problems{code="archive_file_unavailable"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} nodes found that an archive file of old certificates or events was missing or damaged."
          command: chancery status

      - alert: ChanceryCertificateRetentionBlocked
        expr: max(chancery_evidence_problems{code="certificate_retention_blocked"}) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "Certificates that are older than certificate_retention cannot be deleted, because no node backs them up."
          command: chancery status

      - alert: ChanceryEntriesLost
        expr: max(chancery_evidence_problems{code="entries_lost"}) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: The cluster has lost committed changes, which may include revocations.
          command: chancery status

      - alert: ChanceryDiskRolledBack
        expr: max(chancery_evidence_problems{code="disk_rolled_back"}) > 0
        for: 0m
        labels: {severity: warning}
        annotations:
          summary: A node has started from an outdated copy of its data directory.
          command: chancery status

      - alert: ChanceryUnsignedChangeRejected
        expr: max(chancery_evidence_problems{code="unsigned_change_rejected"}) > 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: A leader proposed a change without a valid signature, so that leader may be compromised.
          command: chancery status

      - alert: ChancerySnapshotRejected
        expr: max(chancery_evidence_problems{code="snapshot_rejected"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A node cannot catch up. It rejects the leader's Raft snapshot, because the snapshot has too few signatures from voters that the node recognizes.
          command: chancery status

      - alert: ChanceryFenceOpen
        expr: max(chancery_cluster_fences_open) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A revocation or other restriction is a minute old, but some node may not be enforcing it yet.
          command: chancery status

      - alert: ChanceryKeyStoreDown
        expr: chancery_keystore_ok == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The key store of {{ $labels.instance }} is not responding."
          command: chancery status

      - alert: ChanceryOrphanedKeyPair
        expr: chancery_provision_orphans > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} key pairs in the key store of {{ $labels.instance }} belong to no key version."
          command: chancery node orphans

      - alert: ChanceryDiskFilling
        expr: chancery_disk_full_in_seconds < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within two weeks."
          command: chancery status

      - alert: ChanceryDiskAlmostFull
        expr: chancery_disk_full_in_seconds < 2 * 86400 or chancery_disk_reserve_ok == 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, or will be within two days."
          command: chancery status

      - alert: ChanceryAuditBroken
        expr: chancery_audit_ok == 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not storing audit records."
          command: chancery audit verify

      # Staleness is absent until the node has reached a leader, which checks its clock.
      - alert: ChanceryWallClockWrong
        expr: chancery_cluster_wall_clock_usable == 0 and chancery_cluster_staleness_seconds
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The wall clock of {{ $labels.instance }} is wrong, so the node cannot sign data that contains a time, such as JWTs and certificates."
          command: chancery status

      - alert: ChanceryCertificateExpires
        expr: chancery_cluster_certificate_expires_seconds < 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }} and was not renewed."
          command: chancery status

      - alert: ChanceryWebhookFailing
        expr: max(chancery_webhook_failing) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} webhooks are failing."
          command: chancery status

      # A window of rate() must be shorter than `for`. Otherwise a short burst fires after it is over.
      - alert: ChanceryWithheldSignatures
        expr: rate(chancery_signing_withheld_total[3m]) > 0.1 * rate(chancery_signing_released_total[3m]) and rate(chancery_signing_withheld_total[3m]) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Many signing attempts on {{ $labels.instance }} end without a signature."
          command: chancery audit list

  - name: chancery-pki
    interval: 1m
    rules:
      # nextUpdate is crl_valid (72 h) after a list was signed, and lists are signed every
      # crl_every (1 h): two thirds gone means that many attempts came to nothing.
      - alert: ChanceryCRLOld
        expr: min by (issuer, kid) (chancery_pki_crl_next_update_seconds) < 86400 unless max by (issuer, kid) (chancery_pki_crl_in_use) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A CRL of {{ $labels.issuer }} expires in {{ $value | humanizeDuration }} and has not been reissued."
          command: chancery issuer show {{ $labels.issuer }}

      - alert: ChanceryCRLExpired
        expr: min by (issuer, kid) (chancery_pki_crl_next_update_seconds) <= 0 unless max by (issuer, kid) (chancery_pki_crl_in_use) == 0
        for: 0m
        labels: {severity: critical}
        annotations:
          summary: "A CRL of {{ $labels.issuer }} has expired. Verifiers that check CRLs reject that CA's certificates."
          command: chancery issuer show {{ $labels.issuer }}

      - alert: ChanceryCRLWithoutSigner
        expr: min by (issuer, kid) (chancery_pki_crl_next_update_seconds) > 0 and max by (issuer, kid) (chancery_pki_crl_signers) == 0 unless max by (issuer, kid) (chancery_pki_crl_in_use) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No running node can sign a CRL of {{ $labels.issuer }}. The current CRL expires in {{ $value | humanizeDuration }}."
          command: chancery status

      - alert: ChanceryRevocationUnpublished
        expr: max(chancery_custody_problems{code="revocation_unpublished"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} CRLs do not yet list a certificate that has been revoked."
          command: chancery status

      - alert: ChanceryReissueDeadline
        expr: min by (issuer) (chancery_pki_reissue_deadline_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A CA key of {{ $labels.issuer }} is lost. Its certificates stop verifying in {{ $value | humanizeDuration }}."
          command: chancery status

      # One alert for both codes, so that it does not resolve when the certificates expire.
      - alert: ChanceryCertificatesNotRenewed
        expr: max by (job) (chancery_problems{code=~"certificates_(ending|expired)"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Certificates that were not renewed expire within three days, or have expired."
          command: chancery cert list --status late

      - alert: ChanceryCertificatesUnverifiable
        expr: max(chancery_custody_problems{code="certificates_unverifiable"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Certificates that chain to a revoked CA still need to be renewed or revoked."
          command: chancery status

      - alert: ChanceryCRLNotFetched
        expr: max by (issuer, kid) (chancery_pki_crl_number) - min by (issuer, kid) (chancery_pki_crl_number) > 0 unless max by (issuer, kid) (chancery_pki_crl_in_use) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A node serves an older CRL of {{ $labels.issuer }} than the other nodes do."
          command: chancery issuer show {{ $labels.issuer }}

      - alert: ChanceryCACertificateExpires
        expr: min by (issuer, node) (chancery_pki_ca_certificate_expires_seconds unless ignoring (node) chancery_pki_ca_active == 0) < 30 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A CA certificate in the chain of {{ $labels.issuer }} on {{ $labels.node }} expires in {{ $value | humanizeDuration }}."
          command: chancery issuer show {{ $labels.issuer }}

      - alert: ChanceryIntentsUnfinished
        expr: max by (issuer) (chancery_pki_intents_unfinished) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.issuer }} has not finished issuing {{ $value }} certificates. Chancery normally revokes an unfinished certificate after ten minutes."
          command: chancery issuer show {{ $labels.issuer }}

      - alert: ChanceryCertificatesRefused
        expr: rate(chancery_pki_certificates_refused_total[3m]) > 0.2 * rate(chancery_pki_certificates_issued_total[3m]) and rate(chancery_pki_certificates_refused_total[3m]) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses many certificate requests for issuer {{ $labels.issuer }} and profile {{ $labels.profile }}."
          command: chancery audit list

      # A revoked or lost CA gets no more responder certificates, so requests about it do not count.
      - alert: ChanceryOCSPTryLater
        expr: rate(chancery_pki_ocsp_responses_total{kind="try_later"}[3m]) > 0 unless ignoring (kind) sum without (issuer, kid) (rate(chancery_pki_ocsp_try_later_total[3m]) * chancery_pki_crl_in_use) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot answer OCSP requests. Its data is out of date, or it has no OCSP responder certificate."
          command: chancery status

      # Everything that was issued, what was replaced included: for capacity, and beside
      # the event cert.expiring, which names those that nobody replaced.
      - record: chancery:pki_certificates_ending_7d:max
        expr: max by (issuer) (chancery_pki_certificates_ending{days="7"})
