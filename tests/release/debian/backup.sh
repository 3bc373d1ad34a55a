# The section "Nightly backups" of docs/operate/deploy.md, on the machine 10.0.0.2.

count_backups() { find machines/10.0.0.2/var/lib/flotilla-backup -name '*.flotilla' | wc -l; }

has_backups() { [ "$(count_backups)" -eq "$1" ] && has_property 10.0.0.2 flotilla-backup ActiveState=inactive; }

# The numbered steps. The operator enters a wrong port at first, so the second test backup begins while systemd waits to retry the first.
set_up_backups() {
    ./flotilla user set backup backup
    ./flotilla user token backup --out backup.token
    add_sandbox_check 10.0.0.2 flotilla-backup flotilla
    scp -q certs/ca.crt backup.token root@10.0.0.2:/etc/flotilla-backup
    at 10.0.0.2 'chown flotilla-backup: /etc/flotilla-backup/* && chmod 600 /etc/flotilla-backup/*'
    at 10.0.0.2 'echo FLOTILLA_ENDPOINT=10.0.0.2:8002 >> /etc/flotilla-backup.env'
    fails_at 10.0.0.2 'systemctl restart flotilla-backup'
    has_property 10.0.0.2 flotilla-backup SubState=auto-restart || fail "the failed backup is not retried"

    at 10.0.0.2 'sed -i "/:8002$/d; s/^#FLOTILLA_ENDPOINT/FLOTILLA_ENDPOINT/" /etc/flotilla-backup.env'
    at 10.0.0.2 "timeout $timeout_s systemctl restart flotilla-backup && journalctl -u flotilla-backup"
    has_backups 1 || fail "there is no test backup"
    at 10.0.0.2 'systemctl enable --now flotilla-backup.timer'
    at 10.0.0.2 'systemctl show flotilla-backup.timer --value --property NextElapseUSecRealtime'
    says '.* 03:(0[0-9]|1[0-5]):.*'
}

# The timer then finds at the next boot that the machine was off at 03:00. The drop-ins only shorten the waits.
miss_a_backup() {
    at 10.0.0.2 'touch --no-create --date "2 days ago" /var/lib/systemd/timers/stamp-flotilla-backup.timer'
    drop_in 10.0.0.2 flotilla-backup.service '[Service]' RestartSec=2
    drop_in 10.0.0.2 flotilla-backup.timer '[Timer]' RandomizedDelaySec=0
}

await_missed_backup() {
    until_true "the timer has taken the missed backup" has_backups 2
    at 10.0.0.2 'journalctl --boot -u flotilla-backup'
    scp -qr root@10.0.0.2:/var/lib/flotilla-backup nightly
}

# Only the timer's backup has the record that was written just before the power cut.
restore_backup() {
    ./flotilla restore nightly/
    has_all_records
}
