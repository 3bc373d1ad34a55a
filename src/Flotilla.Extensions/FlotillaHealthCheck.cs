using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Flotilla.Extensions;

/// <summary>Whether the cluster can serve what this application uses.</summary>
internal sealed class FlotillaHealthCheck(IFlotillaDatabase database, FlotillaBuilder.Uses uses) : IHealthCheck
{
    /// <summary>Judges the cluster by its <c>/config</c>.</summary>
    public static HealthCheckResult Judge(ConfigDocument config, IReadOnlyCollection<string> ordered)
    {
        var shards = config.Shards.Where(static shard => shard.Slots > 0).ToLookup(static shard => shard.Mode is "quorum" or "async");
        var (withLog, withoutLog) = (shards[false].ToList(), shards[true].ToList());
        if (withoutLog.Count > 0 && ordered.Count > 0)
        {
            return HealthCheckResult.Unhealthy(
                $"{string.Join(", ", withoutLog.Select(static shard => $"shard {shard.Id} is in mode {shard.Mode}"))}. "
                + $"Mode raft, sync or chain is needed for {string.Join(", ", ordered)}: run flotilla mode raft.");
        }

        var leaderless = withLog.Where(static shard => shard.Leader is null).ToList();
        string[] problems =
        [
            .. leaderless.Select(static shard => $"shard {shard.Id} has no leader"),
            .. config.Nodes.Where(static node => !node.Alive).Select(static node => $"node {node.Id} does not answer"),
        ];
        return problems.Length == 0 ? HealthCheckResult.Healthy($"{config.Nodes.Count} nodes, {config.Shards.Count} shards")
            : leaderless.Count > 0 ? HealthCheckResult.Unhealthy(string.Join(", ", problems))
            : HealthCheckResult.Degraded(string.Join(", ", problems));
    }

    /// <inheritdoc/>
    public async Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken = default)
    {
        if (database is not FlotillaDatabase real)
        {
            return HealthCheckResult.Healthy("the database is not a cluster");
        }

        var config = await real.Client.ConfigAsync(cancellationToken);
        return config.Document is { } document
            ? Judge(document, uses.Ordered)
            : HealthCheckResult.Unhealthy($"{config.Error!.Code}: {config.Error.Message}");
    }
}
