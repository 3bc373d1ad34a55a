# The release from which the checks upgrade: 1.10.0.
earlier_commit=56e217ec

# Copies the release, its unpacked archive and its deploy folder to the folder "earlier". Builds the release if the cache does not have it.
prepare_earlier_release() {
    local cache
    cache=${XDG_CACHE_HOME:-$HOME/.cache}/flotilla-release-$earlier_commit-$(dpkg --print-architecture)
    if [ ! -e "$cache" ]; then
        git clone --quiet --no-checkout "$root" clone
        git -C clone checkout --quiet "$earlier_commit"

        # This file asks for an SDK that need not be installed. If git saw it missing, the release would get another version.
        git -C clone update-index --assume-unchanged global.json
        rm clone/global.json
        clone/scripts/release.sh --no-nuget
        cp -rT clone/artifacts/release "$cache.new"
        mv "$cache.new" "$cache"
    fi
    mkdir -p earlier/artifacts
    cp -r "$cache" earlier/artifacts/release
    git -C "$root" archive "$earlier_commit" deploy | tar -C earlier -x
    tar -C earlier -xf "$cache"/flotilla-*.tar.gz
}
