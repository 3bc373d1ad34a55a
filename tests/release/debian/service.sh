# What systemd does with flotilla.service.

log_of_this_start='journalctl --sync && journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show flotilla --value --property InvocationID)'

restart_gracefully() {
    local address
    for address in 10.0.0.1 10.0.0.2; do
        await_ok_to_stop "$address"
        at "$address" 'systemctl stop flotilla && systemctl show flotilla --value --property Result --property ExecMainStatus'
        says success 0

        # The port and the log are tried once, at the moment when systemctl returns.
        at "$address" "systemctl start flotilla && : < /dev/tcp/$address/8001 && $log_of_this_start"
        shows "Node $(node_at "$address") of cluster"
        await_ready "$address"
    done
    at 10.0.0.1 'journalctl -u flotilla | grep "Node n1 has stopped"'
}

# Restart=always must neither hide the failure from systemctl nor give up.
fail_to_start() {
    await_ok_to_stop 10.0.0.1
    at 10.0.0.1 'systemctl stop flotilla && sed -i s/:8001$/:80o1/ /etc/flotilla.env'
    fails_at 10.0.0.1 'systemctl start flotilla'
    shows 'Job for flotilla.service failed'
    fails_at 10.0.0.1 'systemctl enable --now flotilla'
    until_true "the journal names the wrong value" on 10.0.0.1 'journalctl -u flotilla | grep 80o1'
    at 10.0.0.1 'sed -i s/:80o1$/:8001/ /etc/flotilla.env'
    await_ready 10.0.0.1
}

kill_node() {
    await_ok_to_stop 10.0.0.2
    add_record before-the-kill
    at 10.0.0.2 'systemctl kill --signal KILL --kill-whom main flotilla'
    add_record after-the-kill
    until_true "systemd has restarted the node" has_property 10.0.0.2 flotilla NRestarts=1
    await_ready 10.0.0.2
}

kill_all_machines() {
    local address
    add_record before-the-power-cut
    cut_power
    for address in "${addresses[@]}"; do
        power_on "$address"
    done
    for address in "${addresses[@]}"; do
        await_ready "$address"
    done
    await_healthy_cluster
    has_all_records
}

# add_sandbox_check ADDRESS NAME OTHER: from now on, the service NAME starts only if check-sandbox.sh succeeds in its sandbox.
add_sandbox_check() {
    install "$root/tests/release/debian/check-sandbox.sh" "machines/$1/usr/local/bin/check-sandbox"
    at "$1" 'install -d -m 777 /srv/open && touch /tmp/outside /var/tmp/outside /dev/outside'
    fails_at "$1" "setpriv --reuid $2 --regid $2 --clear-groups check-sandbox $2 $3"
    drop_in "$1" "$2.service" '[Service]' "ExecStartPre=check-sandbox $2 $3"
}

check_node_sandbox() {
    add_sandbox_check 10.0.0.3 flotilla flotilla-backup
    await_ok_to_stop 10.0.0.3
    at 10.0.0.3 'systemctl restart flotilla && grep "open files" /proc/$(systemctl show flotilla --value --property MainPID)/limits'
    says "Max open files +(65536|$(ulimit -Hn)) .*" # A container may be unable to exceed the limit of this process.
    await_ready 10.0.0.3
}

planned_mebibytes() {
    curl -sf --noproxy '*' --cacert certs/ca.crt --cert certs/admin.crt --key certs/admin.key "https://$1:8001/metrics" |
        awk '/^flotilla_memory_account_bytes/ { sum += $2 } END { printf "%.0f\n", sum / 2^20 }'
}

limit_memory() {
    drop_in 10.0.0.1 flotilla.service '[Service]' MemoryMax=512M
    if [ -d /sys/fs/cgroup/memory ]; then
        echo "not run: MemoryMax=, because systemd-nspawn lets a container set limits only with cgroup v2. The machine gets the limit."
        echo 512M > "/sys/fs/cgroup/memory/flotilla-test-${running[10.0.0.1]}/memory.limit_in_bytes"
    fi
    await_ok_to_stop 10.0.0.1
    at 10.0.0.1 'systemctl restart flotilla'
    await_ready 10.0.0.1
    step "planned_mebibytes 10.0.0.1"
    says 512
}
