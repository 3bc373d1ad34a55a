using System.Globalization;
using Flotilla.Node.Access;
using Flotilla.Node.Cluster;
using Flotilla.Node.Network;
using Flotilla.Node.Replicas;
using Flotilla.Primitives;

namespace Flotilla.Node.Operations.Joining;

/// <summary>
/// Gives a cluster that an earlier release began a random bootstrap id, once its upgrade is finished. The id of such a cluster is only a
/// hash of its flags, and can't change, since its Raft groups, backups and watch cursors contain it.
/// </summary>
/// <remarks>
/// The nodes agree on the id through the document of users, in which the first proposal wins. Each node then stores the id for ever.
/// If a recovery loses the id in the document, the nodes propose the stored one again.
/// </remarks>
/// <param name="cluster">Has the format level.</param>
/// <param name="access">Keeps the document.</param>
/// <param name="record">Stores the id in the data directory.</param>
/// <param name="guard">Compares the id with that of other processes.</param>
internal sealed class BootstrapIdKeeper(ClusterState cluster, IAccess access, HostingRecord record, ClusterGuard guard)
    : PeriodicTask("the assignment of a bootstrap id")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private readonly UserChanges _document = new(access);

    /// <inheritdoc/>
    protected override async ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        if (cluster.Level < FormatLevel.BootstrapIds)
        {
            return Period;
        }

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
