using Flotilla.Client;
using Flotilla.Contracts.Http;
using Microsoft.Extensions.Diagnostics.HealthChecks;

namespace Flotilla.Extensions;

/// <summary>Whether the cluster can serve what this application uses.</summary>
internal sealed class FlotillaHealthCheck(IFlotillaDatabase database, Registration registration) : IHealthCheck
{
    /// <inheritdoc/>
    public async Task<HealthCheckResult> CheckHealthAsync(HealthCheckContext context, CancellationToken cancellationToken = default)
    {
        if (database is not FlotillaDatabase real)
        {
            return HealthCheckResult.Healthy("the database is not a cluster");
        }

        var answer = await real.Client.ConfigAsync(cancellationToken);
        if (answer.Document is not { } config)
        {
            return HealthCheckResult.Unhealthy($"{answer.Error!.Code}: {answer.Error.Message}");
        }

        string[] warnings =
        [
            .. config.Nodes.Where(static node => !node.Alive).Select(static node => $"node {node.Id} does not answer"),
            .. registration.Watches.Select(static watch => watch.Problem).OfType<string>(),
            .. registration.Problems.Select(static problem => problem()).OfType<string>(),
            .. registration.Settings.Select(static settings => settings.Problem).OfType<string>(),
        ];
        var problem = ShardProblem(config) ?? await ReadProblemAsync(cancellationToken);
        if (problem is not null)
        {
            return HealthCheckResult.Unhealthy(string.Join("; ", [problem, .. warnings]));
        }

        return warnings.Length > 0
            ? HealthCheckResult.Degraded(string.Join("; ", warnings))
            : HealthCheckResult.Healthy($"{config.Nodes.Count} nodes, {config.Shards.Count} shards");
    }

    private string? ShardProblem(ConfigDocument config)
    {
        var shards = config.Shards.Where(static shard => shard.Slots > 0).ToList();
        var unordered = shards.FindAll(static shard => shard.Mode is "quorum" or "async");
        if (unordered.Count > 0 && !registration.Ordered.IsEmpty)
        {
            return $"{string.Join(", ", unordered.Select(static shard => $"shard {shard.Id} is in mode {shard.Mode}"))}. "
                + $"Mode raft, sync or chain is needed for {string.Join(", ", registration.Ordered.Distinct(StringComparer.Ordinal))}";
        }

        // The modes quorum and async need no leader.
        var leaderless = shards.Where(static shard => shard.Mode is not ("quorum" or "async") && shard.Leader is null)
            .Select(static shard => $"shard {shard.Id} has no leader");
        var text = string.Join(", ", leaderless);
        return text.Length > 0 ? text : null;
    }

    // Reads one key under each feature's prefix, to check the application's permissions. Any user may read the cluster's status.
    private async Task<string?> ReadProblemAsync(CancellationToken cancel)
    {
        try
        {
            await Task.WhenAll(
                registration.Prefixes.Select(prefix => database.GetAsync($"{registration.Prefix}{prefix}health", cancel).AsTask()));
            return null;
        }
        catch (FlotillaException failure)
        {
            return failure.Message;
        }
    }
}
