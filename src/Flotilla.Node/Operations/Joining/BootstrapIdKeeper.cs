using System.Globalization;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas;

namespace Flotilla.Node.Operations.Joining;

/// <summary>
/// Assigns a bootstrap id to a cluster that an earlier release created without one. A bootstrap id is a random number that tells apart two
/// clusters that were started with the same flags. The cluster id of such an old cluster can't do that: it is only a hash of the flags,
/// and can't change, since Raft groups, backups and watch cursors contain it.
/// </summary>
/// <remarks>
/// The nodes agree on the id through the replicated document of users and permissions, in which the first proposal wins. Each node then
/// stores the id for ever. If a recovery loses the id in the document, the nodes propose the stored id again. Zero means no id.
/// </remarks>
/// <param name="access">Keeps the document.</param>
/// <param name="record">Stores the id in the data directory.</param>
/// <param name="guard">Compares the id with that of other processes.</param>
internal sealed class BootstrapIdKeeper(IAccess access, HostingRecord record, ClusterGuard guard)
    : PeriodicTask("the assignment of a bootstrap id")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private readonly UserChanges _document = new(access);

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        var stored = guard.AssignedBootstrapId;
        if (AgreedId() == 0)
        {
            var proposal = stored != 0 ? stored : Machine.Current.UniqueNumber();
            await _document.ProposeBootstrapIdAsync(proposal.ToString("x16", CultureInfo.InvariantCulture), Period);
        }

        var agreed = AgreedId();
        if (stored == 0 && agreed != 0 && record.TryKeepBootstrapId(agreed))
        {
            guard.AssignedBootstrapId = agreed;
        }

        return Period;
    }

    private ulong AgreedId() => AccessRules.Of(access.State).BootstrapNumber;
}
