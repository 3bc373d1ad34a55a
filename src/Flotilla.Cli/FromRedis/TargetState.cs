using System.Text;
using Flotilla.Backup.Rebuild;
using Flotilla.Client;
using Flotilla.Contracts.Http;
using Flotilla.Redis;
using Flotilla.Topology.Descriptors;

namespace Flotilla.Cli.FromRedis;

/// <summary>
/// Flotilla's identity at one moment: the cluster, the history of each shard, and what its quotas have evicted. Two states show whether
/// Flotilla may have lost acknowledged writes in between. Counts and samples can miss such a loss, because it may affect only a few values.
/// </summary>
/// <param name="Status">The cluster's status.</param>
/// <param name="Caches">The quotas that may evict copied records.</param>
internal sealed record TargetState(StatusDocument Status, IReadOnlyList<QuotaDocument> Caches)
{
    /// <summary>Names a shard that can lose acknowledged writes; null if there is none.</summary>
    public string? AsyncShard => Status.Shards.FirstOrDefault(static shard => shard.Mode is "async") is { } shard
        ? $"shard {shard.Id} of Flotilla is in the mode async, which can lose acknowledged writes"
        : null;

    /// <summary>Reads the state, and waits while Flotilla can't report it.</summary>
    public static Task<TargetState> ReadAsync(FlotillaClient client, RedisSource source, CopyRetries retries) =>
        retries.ReadAsync(() => TryReadAsync(client, source, retries.Stop));

    /// <summary>Makes one attempt to read the state.</summary>
    public static async ValueTask<DocumentResult<TargetState>> TryReadAsync(
        FlotillaClient client, RedisSource source, CancellationToken stop)
    {
        var status = await client.StatusAsync(stop);
        if (status.Document is null)
        {
            return new(status.Outcome, null, status.Error);
        }

        if (status.Document.Quotas is null)
        {
            return new(CallOutcome.Ok, new TargetState(status.Document, []), null);
        }

        var quotas = await client.QuotasAsync(stop);
        if (quotas.Document is null)
        {
            return new(quotas.Outcome, null, quotas.Error);
        }

        // A sum lacks the evictions of a shard whose leader has not answered, as during an election.
        var caches = quotas.Document.Quotas.Where(quota => quota.Evict && Overlaps(quota, source)).ToList();
        return caches.Find(static quota => !quota.Counted) is { } partial
            ? new(CallOutcome.Unavailable, null, new CallError("no_quorum", $"a shard has not reported on the quota {partial.Prefix}", 0))
            : new(CallOutcome.Ok, new TargetState(status.Document, caches), null);
    }

    /// <summary>Throws unless this is the state of the same cluster as an earlier one.</summary>
    public void ThrowIfOtherCluster(TargetState earlier)
    {
        if (Status.ClusterId != earlier.Status.ClusterId)
        {
            throw new CopyException(
                $"Flotilla's endpoint now leads to cluster {Status.ClusterId} instead of {earlier.Status.ClusterId}. Check --endpoint");
        }
    }

    /// <summary>Says why Flotilla may have lost an unknown number of writes since an earlier state; null if there is no reason.</summary>
    public string? FindLossSince(TargetState earlier)
    {
        foreach (var shard in Status.Shards)
        {
            var before = earlier.Status.Shards.FirstOrDefault(other => other.Id == shard.Id);
            if (shard.Term > (before?.Term ?? 0) + DescriptorVersion.RecoveryTerms)
            {
                return $"shard {shard.Id} of Flotilla was recovered from a surviving replica";
            }
        }

        if (earlier.Status.Shards.FirstOrDefault(then => !Status.Shards.Any(now => now.Id == then.Id)) is { } gone)
        {
            return $"shard {gone.Id} of Flotilla was removed or discarded";
        }

        if (earlier.AsyncShard is not null && AsyncShard is null)
        {
            return "Flotilla was in the mode async, which can lose acknowledged writes";
        }

        // The count of evictions ends with its quota. After a change of the size, the evicted records may fit again.
        var changed = earlier.Caches.FirstOrDefault(then =>
            !Caches.Any(now => now.Prefix == then.Prefix && now.MaxBytes == then.MaxBytes && now.Evicted >= then.Evicted));
        return changed is null ? null : $"the quota \"{changed.Prefix}\", which may have evicted copied records, was changed or removed";
    }

    /// <summary>Reports the records that quotas have evicted since an earlier state, and returns the prefixes of these quotas.</summary>
    public List<byte[]> ReportEvictions(TargetState earlier, Findings notCopied)
    {
        var prefixes = new List<byte[]>();
        foreach (var now in Caches)
        {
            var evicted = now.Evicted - (earlier.Caches.FirstOrDefault(then => then.Prefix == now.Prefix)?.Evicted ?? 0);
            if (evicted > 0)
            {
                prefixes.Add(Encoding.UTF8.GetBytes(now.Prefix));
                notCopied.Add("evicted by the quota of this prefix", prefixes[^1], evicted);
            }
        }

        return prefixes;
    }

    private static bool Overlaps(QuotaDocument quota, RedisSource source)
    {
        var prefix = Encoding.UTF8.GetBytes(quota.Prefix);
        return source.Databases.Select(source.PrefixOf).Any(database =>
        {
            var copied = RedisDatabase.KeyOf(database, Glob.PrefixOf(source.Match)).Span;
            var isInSameDatabase = RedisDatabase.PrefixLength(prefix) == database.Length;
            return copied.StartsWith(prefix) || (isInSameDatabase && prefix.AsSpan().StartsWith(copied));
        });
    }
}
