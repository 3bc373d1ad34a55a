using Flotilla.Contracts.Http;

namespace Flotilla.Server.Stopping;

/// <summary>
/// Finds out whether nodes may be stopped now: asks the voters of their shards, and applies <see cref="StopRule"/>. The command
/// <c>ok-to-stop</c>, its route and a node's graceful shutdown share it.
/// </summary>
/// <param name="readStatus">Gets <c>/raft/status</c> of a node; null if the node does not answer.</param>
/// <param name="delay">Waits between two rounds of requests.</param>
internal sealed class StopCheck(Func<NodeDocument, Task<RaftStatusDocument?>> readStatus, Func<TimeSpan, Task> delay)
{
    /// <summary>
    /// Under load, even a healthy voter is a few entries behind. A voter counts as up to date if it reaches the commit index of the first
    /// round within this many further rounds.
    /// </summary>
    private const int MaxRounds = 5;

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    /// <summary>Returns why these nodes can't be checked, or null if the cluster has all of them.</summary>
    public static string? Refusal(ConfigDocument config, IReadOnlyList<string> nodes)
    {
        var known = config.Nodes.Select(static node => node.Id).ToList();
        return nodes.Except(known, StringComparer.Ordinal).FirstOrDefault() is { } unknown
            ? $"There is no node {unknown} in this cluster, which has {string.Join(", ", known)}."
            : null;
    }

    /// <summary>Whether a process knows enough for a check. One that has just started may not have heard of all shards yet.</summary>
    public static bool KnowsAllShards(ConfigDocument config) => config.Shards.Sum(static shard => shard.Slots) >= Topology.Slot.Count;

    /// <summary>Checks the shards in which <paramref name="nodes"/> vote.</summary>
    public async Task<OkToStopDocument> RunAsync(ConfigDocument config, IReadOnlyList<string> nodes)
    {
        var shards = config.Shards.Where(shard => shard.Voters.Intersect(nodes, StringComparer.Ordinal).Any()).ToList();
        var voters = shards.SelectMany(static shard => shard.Voters).ToHashSet(StringComparer.Ordinal);
        var answers = await ReadAllAsync(config.Nodes.Where(node => node.Alive && voters.Contains(node.Id)));
        var rule = new StopRule(nodes, answers);
        var atRisk = shards.FindAll(IsAtRisk);
        for (var round = 0; round < MaxRounds && atRisk.Exists(shard => rule.MayImprove(shard, answers)); round++)
        {
            await delay(PollInterval);
            answers = await ReadAllAsync(config.Nodes.Where(node => answers.ContainsKey(node.Id)));
            atRisk = atRisk.FindAll(IsAtRisk);
        }

        var risks = atRisk.ConvertAll(shard => rule.RiskOf(shard, answers)!);
        return new OkToStopDocument(nodes, risks.Count == 0, risks, [.. rule.WarningsAbout(shards)]);

        bool IsAtRisk(ShardDocument shard) => rule.RiskOf(shard, answers) is not null;
    }

    private async Task<Dictionary<string, RaftStatusDocument>> ReadAllAsync(IEnumerable<NodeDocument> nodes)
    {
        var answers = new Dictionary<string, RaftStatusDocument>(StringComparer.Ordinal);

        // ToList starts all requests before the first is awaited.
        foreach (var (node, request) in nodes.Select(node => (node.Id, readStatus(node))).ToList())
        {
            // Check the name in the answer, because another process may have taken the node's address.
            if (await request is { } status && status.Node == node)
            {
                answers[node] = status;
            }
        }

        return answers;
    }
}
