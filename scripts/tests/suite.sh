#!/usr/bin/env bash
# Runs a .NET suite that is built already. With FLOTILLA_QUICK it leaves out the tests that are marked [Slow].
#
#   scripts/tests/suite.sh NAME [ARGUMENT…]        the arguments are xunit's, such as -class '*.RaftTests'
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
options=("${@:2}")
[ -z "${FLOTILLA_QUICK:-}" ] || options+=(-trait- Tier=full)

# In its long form each test takes the whole machine.
[ -z "${FLOTILLA_SOAK:-}" ] || options+=(-maxThreads 1)

# This file has the name and the time of each test.
[ -z "${TEST_STEP:-}" ] || options+=(-xml "artifacts/tests/$TEST_STEP.xml")
exec dotnet exec "tests/Flotilla.$1.Tests/bin/Release/net11.0/Flotilla.$1.Tests.dll" "${options[@]}"
