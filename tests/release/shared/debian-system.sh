# debian_system PACKAGE,…: prints the folder of a minimal Debian 12 with these packages, from debootstrap. The folder is kept for later
# runs, so copy it before you change it.
debian_system() {
    local system
    system=${XDG_CACHE_HOME:-$HOME/.cache}/flotilla-debian-$(cksum <<< "$1" | cut -d' ' -f1)
    if [ ! -e "$system" ]; then
        rm -rf --one-file-system "$system.new"
        mkdir -p "$system.new"
        unshare -m debootstrap --variant=minbase --include="$1" bookworm "$system.new" > /dev/null || fail "debootstrap"
        mv "$system.new" "$system"
    fi
    echo "$system"
}
