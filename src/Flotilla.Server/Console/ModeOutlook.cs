using Flotilla.Contracts.Http;
using Flotilla.Server.Status;

namespace Flotilla.Server.Console;

/// <summary>
/// Explains to an operator what a replication mode (raft, sync, chain, quorum or async) would refuse, delay or lose, given the nodes that
/// answer now. The console and <c>flotilla mode</c> show this before a switch, and while the mode is in use. Pure functions.
/// </summary>
internal static class ModeOutlook
{
    private const string Refused = "compare-and-swap, put-if-absent, increments, keeping or changing an expiry, atomic batches, "
        + "transactions, watches, client-generated idempotency keys";

    /// <summary>One sentence for each effect; none if clients notice nothing.</summary>
    /// <param name="config">The cluster.</param>
    /// <param name="mode">The mode.</param>
    /// <param name="only">Only this shard; null for all.</param>
    /// <param name="force">True if the switch would leave mode async without waiting for unresponsive nodes.</param>
    public static IReadOnlyList<string> Of(ConfigDocument config, string mode, int? only = null, bool force = false)
    {
        var alive = config.Nodes.Where(static node => node.Alive).Select(static node => node.Id).ToHashSet(StringComparer.Ordinal);
        var liveShards = config.Shards.Where(static shard => shard.State != "retired").ToArray();
        var chosen = liveShards.Where(shard => only is null || shard.Id == only).ToArray();

        // Shards with the same effect share one sentence. Each effect is a format string, in which {0} stands for the shards.
        var sentences = chosen.Select(shard => (shard.Id, Effect: EffectOn(shard, mode, force, alive)))
            .Where(static shardEffect => shardEffect.Effect is not null)
            .GroupBy(static shardEffect => shardEffect.Effect!, static shardEffect => shardEffect.Id, StringComparer.Ordinal)
            .Select(group => string.Format(null, group.Key, ShardsOf([.. group], liveShards.Length)))
            .ToList();
        if (chosen.Any(shard => shard.Mode != mode))
        {
            sentences.AddRange(LimitsOf(mode));
        }

        return sentences;
    }

    /// <summary>What a mode refuses or may lose even while all nodes answer (docs/operate/modes.md).</summary>
    public static IEnumerable<string> LimitsOf(string mode)
    {
        if (mode is not ("quorum" or "async"))
        {
            yield break;
        }

        var also = mode == "async" ? ", linearizable reads" : "";
        yield return $"Refused in mode {mode}: {Refused}{also} and reading several keys together. Watches of other shards end too.";
        yield return "Refused for Redis clients: lists, sets, sorted sets, streams, large hashes, blocking commands, scripts and MULTI, "
            + "so job queues stop. Also refused: all databases but 0, bitmaps, TTL, SORT, and writes that depend on the old value, "
            + "such as HSET, INCR, EXPIRE, RENAME and SET NX. DEL deletes, but returns an error. MSET and MGET are not atomic. "
            + "Collections keep their elements.";
        yield return "Refused in .NET: UpdateAsync, TransactAsync, locks, sliding expiry, the output cache, the hybrid cache, "
            + "reloads of the configuration, and Orleans.";
        yield return "Refused for restore and copy-redis: collections and idempotency keys. Backups still work.";
        if (mode == "async")
        {
            yield return "May be lost: writes that a node had not yet replicated when its disk was lost, "
                + "and the older of two writes to one key.";
        }
    }

    /// <summary>
    /// Describes the effect of unresponsive nodes on a shard, with a placeholder for the shard names; null if there is none.
    /// </summary>
    private static string? EffectOn(ShardDocument shard, string mode, bool force, HashSet<string> alive)
    {
        var needsAllInSync = mode is "sync" or "chain";

        // In the modes sync and chain, a write needs every member of the in-sync set. A shard in another mode has no such set yet.
        var hasInSyncSet = shard.Mode is "sync" or "chain";
        var needed = needsAllInSync && hasInSyncSet ? shard.InSync : shard.Voters;
        var silent = needed.Where(node => !alive.Contains(node)).ToArray();
        if (silent.Length == 0)
        {
            return null;
        }

        var names = ClusterProblems.Names(silent);
        var answerVerb = silent.Length == 1 ? "answers" : "answer";

        if (shard.Mode == "async" && mode != "async")
        {
            return force ? $"Lost in {{0}}: writes that only {names} accepted."
                : $"The switch of {{0}} waits until {names} {answerVerb}, to keep writes that may exist on no other node. "
                    + "With --force the switch does not wait, and those writes are lost.";
        }

        var lacksMajority = 2 * shard.Voters.Count(alive.Contains) <= shard.Voters.Count;
        if (mode != "async" && lacksMajority)
        {
            var what = shard.Mode == mode ? "Writes to {0} are refused" : "The switch of {0} waits";
            return $"{what} until most of {ClusterProblems.Names(shard.Voters.Order(StringComparer.Ordinal))} answer.";
        }

        if (needsAllInSync)
        {
            return $"Writes to {{0}} are refused until {names} {answerVerb}, or {(silent.Length == 1 ? "is" : "are")} removed from the "
                + "in-sync set: after 10 s, unless --heal-after says otherwise.";
        }

        return mode == "async" ? $"No way back from async for {{0}} until {names} {answerVerb}, except with --force." : null;
    }

    private static string ShardsOf(int[] ids, int shardCount) => ids.Length == shardCount
        ? "all shards"
        : $"shard{(ids.Length == 1 ? "" : "s")} {ClusterProblems.Names(ids.Select(static id => $"{id}"))}";
}
