using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing;

namespace Flotilla.Simulation.Tests;

/// <summary>Seeds on whole nodes with small limits and little memory, with backups, restores and recoveries.</summary>
public sealed class LimitRunTests
{
    private static readonly string[] Forms = ["command", "script", "MULTI", "MULTI with a script", "MULTI across slots"];

    private static readonly string[] FrequentEvents =
    [
        .. Forms.SelectMany(static form => new[] { $"{form} Ok", $"{form} beyond a limit" }),
        "script with WRONGTYPE", "limit of a key or value", "limit of a key or value in a script", "limit of a growing value",
        "limit of a command", "limit of a transaction's writes", "limit of a script's writes",
        "XADD", "XREADGROUP", "SADD", "HSET", "COPY", "SORT", "SUNIONSTORE", "ZINTERSTORE", "ZRANGESTORE", "copy in a crowd Ok",
        "switch to async", "backup", "restore", "restore continues a collection", "recover",
        "restore loses a request", "restore loses a response", "retries after a restore",
    ];

    private static readonly string[] RareEvents =
    [
        "limit of a transaction's steps", "limit of a reply", "FLUSHDB", "MULTI with WRONGTYPE",
        "put Ok in mode async", "writes wait for a checkpoint", "backup failed", "restore repeats a request",
        "Restore gives an earlier state", "Recovery gives an earlier state", "limit of a prepared part",
    ];

    [Fact]
    [Trait("Hazard", "90")]
    [Trait("Hazard", "91")]
    [Trait("Hazard", "114")]
    public void A_refused_request_changes_nothing_and_the_bytes_of_a_node_stay_bounded()
    {
        string[] events = Soak.IsOn ? [.. FrequentEvents, .. RareEvents] : FrequentEvents;
        var totals = SeedBlock.Of(WholeRun.FirstLimitSeed, quick: 1, full: 8, soak: 200).Pass(Coverage.Of(events));

        // A transaction that lists too much for one entry runs as a script instead.
        Assert.Equal(0, totals.GetValueOrDefault("limit of a listed database"));
    }
}
