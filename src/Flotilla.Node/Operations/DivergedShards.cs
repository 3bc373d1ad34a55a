using Flotilla.Contracts;
using Flotilla.Contracts.Http;
using Flotilla.Node.Replicas;
using Microsoft.Extensions.Logging;

namespace Flotilla.Node.Operations;

/// <summary>
/// Reports the shards whose replicas have different data, which Raft detects by comparing checksums (<c>Raft.Checksums.cs</c>). Operators
/// see such a shard in <c>status</c>, and once in the log.
/// </summary>
internal sealed class DivergedShards(ReplicaHost host, ILogger log) : PeriodicTask("the report of replicas that differ")
{
    private static readonly TimeSpan Period = TimeSpan.FromSeconds(1);

    private StatusProblem[] _logged = [];

    /// <summary>One problem for each diverged shard with a replica here. The text names the two groups of nodes that disagree.</summary>
    public IEnumerable<StatusProblem> Problems =>
        from shard in host.Replicas.Select(static replica => replica.Status)
        where shard.ReportsDivergence
        select new StatusProblem(
            StatusProblem.Bad,
            $"Shard {shard.Shard} takes no writes, since its replicas differ: the data on {string.Join(" and ", shard.Divergence!.One)} "
                + $"differ from those on {string.Join(" and ", shard.Divergence.Other)}. Either side may be right, so reads may be wrong, "
                + "and nothing was deleted. Export each side with flotilla backup FILE --node NAME, and choose. To keep a majority, remove "
                + "the other nodes with flotilla remove-node; if a node that you keep was rolled back, first start it with "
                + "--accept-rollback. To keep a minority, stop the other nodes, and run "
                + $"{ShellLine.Flotilla($"recover --shard {shard.Shard}")}. Then add them again with empty data directories.")
        { Kind = StatusKinds.ReplicasDiffer, Shard = shard.Shard.Value };

    /// <inheritdoc/>
    protected override bool IsVital => false;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> TickAsync(CancellationToken stop)
    {
        StatusProblem[] problems = [.. Problems];
        foreach (var problem in problems.Except(_logged))
        {
            log.ReplicasDiffer(problem.Text);
        }

        _logged = problems;
        return new(Period);
    }
}
