# What a test script needs beyond the SDK. Each function ends the script as skipped if this machine lacks it, and names the remedy.
# scripts/test.sh counts these lines. tests/Flotilla.Testing/Needs.cs does the same for the .NET suites.

# skip WHAT REMEDY
skip() {
    echo "skipped: needs $1: $2"
    exit 0
}

# needs PROGRAM[:PACKAGE]…: programs in the PATH, each with Debian's package if that has another name.
needs() {
    local need
    for need; do
        type -P "${need%:*}" > /dev/null || skip "${need%:*}" "install ${need#*:}"
    done
}

# needs_namespaces FLAG…: the namespaces that these flags of unshare make. The manual's commands have fixed ports, so without a network
# of their own they could meet a cluster that the developer runs.
needs_namespaces() {
    needs unshare:util-linux
    unshare "$@" true 2> /dev/null || unshare -r "$@" true 2> /dev/null ||
        skip namespaces "allow user namespaces, or give the container SYS_ADMIN"
    needs ip:iproute2
}
