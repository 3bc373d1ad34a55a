using Flotilla.Primitives;
using Flotilla.Redis;
using Flotilla.Shards.Hosting;
using Flotilla.Shards.Requests;
using Flotilla.Shards.State.Quotas;

namespace Flotilla.Shards.Admission.Quotas;

/// <summary>
/// Tells how full each quota is at this shard, and to which quotas a write may add. A quota limits the bytes under a key prefix, and each
/// shard has a share of that limit. A <em>cache</em> is a quota that evicts records when it is full. An <c>int quota</c> is an index into
/// the <see cref="Table"/>.
/// </summary>
internal sealed class QuotaRules(ReplicaContext context) : ReplicaPart(context)
{
    /// <summary>Writes in flight, and scripts and batches that remove data, may fill a quota up to this percentage.</summary>
    private const int OverfullPercent = 110;

    private (QuotaTable Table, Ceiling[] All) _ceilings = (QuotaTable.Empty, []);

    public QuotaCounts Counts => Machine.Store.Quotas;

    public QuotaTable Table => Counts.Table;

    /// <summary>The largest cache size, in bytes, that fits on the disks of all voters.</summary>
    public long DiskLimit { get; set; } = long.MaxValue;

    /// <summary>This node's disk is nearly low. Evictions would not help at once, so the writers of caches wait.</summary>
    public bool IsDiskShort { get; set; }

    /// <summary>Whether the leader has been unable to evict for a while, so that writes to a full cache would wait in vain.</summary>
    public bool IsEvictionStuck { get; set; }

    /// <summary>The caches in which the leader has found no evictable record for a while.</summary>
    public HashSet<Quota> WithoutVictims { get; } = [];

    /// <summary>The most bytes of a quota at this shard.</summary>
    public long LimitOf(int quota) => Math.Min(Counts.ShareOf(quota), Table.All[quota].Evicts ? DiskLimit : long.MaxValue);

    /// <summary>The bytes that a quota has left. Until its records are counted, it has no limit.</summary>
    public long FreeSpaceOf(int quota)
    {
        if (IsDiskShort && Table.All[quota].Evicts)
        {
            return 0;
        }

        var ceiling = CeilingOf(quota);
        return Counts.UseOf(quota) is { } use ? ceiling - use.Bytes : long.MaxValue;
    }

    /// <summary>Whether a quota is far beyond its limit.</summary>
    public bool IsOverfull(int quota) => Counts.UseOf(quota)?.Bytes * 100 >= CeilingOf(quota) * OverfullPercent;

    /// <summary>The bytes that are left until a quota is overfull. A cache gets no more than its free space, because it evicts.</summary>
    public long SpaceUntilOverfull(int quota)
    {
        if (Table.All[quota].Evicts || Counts.UseOf(quota) is not { } use)
        {
            return FreeSpaceOf(quota);
        }

        var overfullBytes = CeilingOf(quota) * OverfullPercent / 100;
        return overfullBytes - use.Bytes;
    }

    /// <summary>Whether a full quota will regain free space by eviction.</summary>
    public bool FreesSpace(int quota) => FreesSpace(Table.All[quota]);

    /// <summary>The quotas to which a write may add. A script is judged while it runs, so only the caches that it names count.</summary>
    /// <param name="write">The write.</param>
    /// <param name="sizeOf">The size of the value that a key has; null if it may have none.</param>
    public IEnumerable<int> GrownBy(ParsedCommand write, Func<ReadOnlyMemory<byte>, int?> sizeOf)
    {
        var keys = write.Redis is { } batch
            ? batch.Commands.SelectMany(call => KeysOfCall(call.Command, call.Arguments, batch.Head.Prefix))
            : (write.Atomic ?? [write.Command]).Where(Grows).Select(static command => command.Key);
        return keys.Select(key => Table.IndexOf(key.Span)).Where(static quota => quota != QuotaTable.None);

        bool Exists(ReadOnlyMemory<byte> key) => sizeOf(key) is not null;

        IEnumerable<ReadOnlyMemory<byte>> KeysOfCall(DataCommand command, ReadOnlyMemory<byte>[] arguments, ReadOnlyMemory<byte> database)
            => command.IsScript ? CachedKeysOf(command, arguments, database) : GrownKeys(Table, command, arguments, database, Exists);

        bool Grows(Command command) =>
            command.Kind != CommandKind.LearnKeys && ParsedCommand.MayGrow(in command, Exists) && !SwapsWithoutGrowing(command);

        // The .NET locks renew their leases by a compare-and-swap that does not lengthen the value. That must work in a full quota.
        bool SwapsWithoutGrowing(Command command) => command.Kind == CommandKind.CompareAndSwap
            && Table.Find(command.Key.Span) is not null
            && command.Value.Length <= sizeOf(command.Key);
    }

    /// <summary>An approximate upper bound for the bytes that a write adds.</summary>
    public long BytesOf(ParsedCommand write)
    {
        // Some Redis commands can write more than their arguments contain. Each of them counts with the longest value.
        var expandingCommands = write.Redis?.Commands.Count(static call => Growth.MayExceedArguments(call.Command)) ?? 0;
        return write.Command.Key.Length + write.Command.Value.Length + ((long)Options.MaxValueBytes * expandingCommands);
    }

    /// <summary>The keys of the records to which a Redis command may add, unless it takes as much from the same quota.</summary>
    /// <param name="table">The quotas.</param>
    /// <param name="command">The command.</param>
    /// <param name="arguments">All arguments, with the name.</param>
    /// <param name="database">The prefix of its database.</param>
    /// <param name="exists">Whether the key of a counter has a record.</param>
    public static IEnumerable<ReadOnlyMemory<byte>> GrownKeys(
        QuotaTable table, DataCommand command, ReadOnlyMemory<byte>[] arguments, ReadOnlyMemory<byte> database,
        Func<ReadOnlyMemory<byte>, bool> exists)
    {
        foreach (var (name, source) in Growth.TargetsOf(command, arguments, counter => exists(RedisDatabase.KeyOf(database, counter))))
        {
            var key = RedisDatabase.KeyOf(database, name);
            var movesWithinQuota = source is { } sourceName
                && table.IndexOf(RedisDatabase.KeyOf(database, sourceName).Span) == table.IndexOf(key.Span);
            if (!movesWithinQuota)
            {
                yield return key;
            }
        }
    }

    /// <summary>Counts a refusal, and returns it.</summary>
    /// <param name="quota">The full quota.</param>
    /// <param name="hasTimedOut">The write was waiting, for example for a record that may show that it adds nothing.</param>
    public CommandResult Refuse(int quota, bool hasTimedOut = false)
    {
        Counts.All[quota].Refused++;
        var (prefix, maxBytes, evicts) = Table.All[quota];
        var shardShare = LimitOf(quota) == maxBytes ? "" : $", of which this shard has {ByteSize.Text(LimitOf(quota))}";
        var remedy = evicts
            ? $"It evicts, but {(IsDiskShort ? "the disk is nearly full" : "has not made room in time")}. Nothing was written. "
                + "flotilla status says more"
            : "Nothing was written. Delete records, or raise it with flotilla quota set";
        var text = $"the quota for {Quota.NameOf(prefix)} is full ({ByteSize.Text(maxBytes)}{shardShare}). {remedy}";
        return CommandResult.Of(new Reason.OverQuota(text, NeedsSpace: !evicts && !hasTimedOut));
    }

    // The size at which writes must stop. That is the limit, except for a cache that is still evicting down to a lowered limit.
    private long CeilingOf(int quota)
    {
        if (!Table.All[quota].Evicts || Counts.UseOf(quota) is not { } use)
        {
            return LimitOf(quota);
        }

        if (_ceilings.Table != Table)
        {
            _ceilings = (Table, [.. Table.All.Select(static _ => new Ceiling())]);
        }

        return _ceilings.All[quota].Follow(LimitOf(quota), use.Bytes);
    }

    private bool FreesSpace(Quota? quota) => quota is { Evicts: true } && !IsEvictionStuck && !WithoutVictims.Contains(quota);

    // The keys of a writing script that lie in a cache which can evict. In a Redis database a script need not name its keys; the database's
    // prefix then stands for them.
    private IEnumerable<ReadOnlyMemory<byte>> CachedKeysOf(
        DataCommand script, ReadOnlyMemory<byte>[] arguments, ReadOnlyMemory<byte> database)
    {
        var keys = script.KeysOf(arguments).Select(key => RedisDatabase.KeyOf(database, key)).DefaultIfEmpty(database);
        return keys.Where(key => script.IsWrite && FreesSpace(Table.Find(key.Span)));
    }
}
