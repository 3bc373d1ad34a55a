#!/usr/bin/env bash
# Makes the archive and the Debian package of a built program. Both hold the same tree, which fits below /usr and /usr/local.
#
#   PACKAGE_VERSION=… scripts/release/package.sh PROGRAM_FOLDER amd64|arm64 TO_FOLDER [--quick]      --quick compresses little
set -euo pipefail
umask 022
mkdir -p "$3"
program=$(realpath "$1") architecture=$2 to=$(realpath "$3")
gzip_level=-6 deb_compression=-Zxz
[ "${4:-}" != --quick ] || gzip_level=-1 deb_compression=-Znone
cd -P "$(dirname "${BASH_SOURCE[0]}")/../.."

if [ -e .git ] && commit=$(git rev-parse HEAD 2> /dev/null); then
    origin="commit $commit"
    committer=$(git log -1 --format='%cn <%ce>')
    SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
else
    origin="an archive of the source"
    committer="The Flotilla authors <flotilla@example.org>"
    SOURCE_DATE_EPOCH=$(stat -c %Y Directory.Build.props) # git archive gives every file the time of the commit.
fi
export SOURCE_DATE_EPOCH
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
chmod 755 "$tree"
doc=usr/share/doc/flotilla

# add FOLDER FILE…
add() { install -D -m 644 -t "$tree/$1" "${@:2}"; }

add_program() {
    local rocks=runtimes/linux-${architecture/amd/x}/native
    # The provider for LTTng needs a library that distributions no longer have. dotnet-trace works without it.
    find "$program" -maxdepth 1 -type f ! -name '*.xml' ! -name libcoreclrtraceptprovider.so \
        -exec install -D -m 644 -t "$tree/usr/lib/flotilla" {} +
    find "$tree/usr/lib/flotilla" -type f ! -name '*.*' -exec chmod 755 {} +
    add "usr/lib/flotilla/$rocks" "$program/$rocks/librocksdb.so"
    mkdir "$tree/usr/bin"
    ln -s ../lib/flotilla/flotilla "$tree/usr/bin/flotilla"
}

add_accessories() {
    add usr/lib/systemd/system deploy/*.service deploy/*.timer
    add usr/share/flotilla deploy/package/*.env deploy/prometheus-alerts.yaml deploy/grafana-dashboard.json
    add usr/share/man/man1 deploy/package/flotilla.1
    gzip -9n "$tree/usr/share/man/man1/flotilla.1"
    install -D -m 644 deploy/package/completion.sh "$tree/usr/share/bash-completion/completions/flotilla"
    add "$doc" deploy/package/copyright README.md
    find docs deploy/*.yaml -type f -exec install -D -m 644 {} "$tree/$doc/{}" \;

    # The notices come from the restored packages, and the program may have been built in another copy of the source.
    [ -e src/Flotilla.Cli/obj/project.assets.json ] || dotnet restore src/Flotilla.Cli -v quiet -nologo -nodeReuse:false
    python3 scripts/release/notices.py "$program" > "$tree/$doc/THIRD-PARTY-NOTICES.txt"
}

make_archive() {
    tar -C "$tree" -c --sort=name --owner=0 --group=0 --mtime="@$SOURCE_DATE_EPOCH" --transform='s|^usr|flotilla|' usr |
        gzip -n "$gzip_level" > "$to/flotilla-$PACKAGE_VERSION-linux-$architecture.tar.gz"
}

make_debian_package() {
    local version=${PACKAGE_VERSION/-/\~} maintainer=${MAINTAINER:-$committer}
    add etc deploy/package/*.env
    install -D -m 644 deploy/debian/lintian-overrides "$tree/usr/share/lintian/overrides/flotilla"
    printf 'flotilla (%s) unstable; urgency=medium\n\n  * Built from %s.\n\n -- %s  %s\n' \
        "$version" "$origin" "$maintainer" "$(date -uRd "@$SOURCE_DATE_EPOCH")" | gzip -9n > "$tree/$doc/changelog.gz"

    install -D -t "$tree/DEBIAN" deploy/debian/{postinst,prerm,postrm}
    printf 'Version: %s\nArchitecture: %s\nMaintainer: %s\nInstalled-Size: %s\n' \
        "$version" "$architecture" "$maintainer" "$(du -sk --apparent-size "$tree/usr" | cut -f1)" |
        cat deploy/debian/control - > "$tree/DEBIAN/control"
    (cd "$tree" && printf '/%s\n' etc/* > DEBIAN/conffiles && find usr -type f | LC_ALL=C sort | xargs md5sum > DEBIAN/md5sums)
    dpkg-deb --root-owner-group "$deb_compression" -z2 --build "$tree" "$to" > /dev/null
}

add_program
add_accessories
make_archive
make_debian_package
