using Flotilla.Cli.Flags;
using Flotilla.Shards.State;

namespace Flotilla.Cli.Commands;

/// <summary>
/// <c>flotilla renew-versions</c>. Clients use a record's version for compare-and-swap. After data loss, a cluster could issue a version
/// again that a client still holds from the lost data. This command makes every shard continue with higher versions.
/// </summary>
internal sealed class RenewVersionsCommand : CliCommand
{
    private static readonly Flag<uint> Above = new(
        "--above", "N",
        "The highest B of any version A.B.C.D in the lost data. "
            + "Needed if the clocks of the lost cluster were ahead",
        Readers.Unsigned(Renewal.MaxAbove), "0")
    { IsOnlyTyped = true };

    public RenewVersionsCommand()
        : base(
            "renew-versions",
            "Starts a new range of record versions after data loss. "
                + "This ensures that no write gets a version that a client still holds from the lost data. "
                + "All watches are closed, and records are not changed. Requires permission to write all keys.",
            "flotilla renew-versions", "after a disk rollback, or before you load the data of a lost cluster")
    {
        Use(Above, ChangeRun.Wait);
        Use(CommonFlags.Client);
    }

    /// <inheritdoc/>
    public override Task<int> RunAsync(Invocation invocation)
    {
        var above = invocation.Get(Above);

        // Each request starts another renewal, so a single request must be able to wait until all shards are done.
        return ChangeRun.FollowAsync(
            invocation,
            (client, _, cancel) => client.RenewVersionsAsync(above, TimeSpan.FromSeconds(4), cancel),
            "all shards now issue new versions, and all watches have ended",
            unfinishedMessage: "some shards may not issue new versions yet; run the same command again before clients write");
    }
}
