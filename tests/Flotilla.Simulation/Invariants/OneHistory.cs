using System.Text;
using Flotilla.Data;
using Flotilla.Shards.State.Watching;
using Flotilla.Simulation.Nodes;
using Flotilla.Topology;
using Version = Flotilla.Data.Version;

namespace Flotilla.Simulation.Invariants;

/// <summary>
/// A client may hold any version and any watch cursor for ever. So a version of a key is one value, and a position in a shard's events
/// is one event. This also holds for data that was lost, if its shard was recovered, or if the cluster was restored from a backup.
/// The invariant watches all replicas as clients do (hazard 72).
/// </summary>
/// <param name="isOneLog">
/// All writes to a shard pass through its log, one key each: slots never move, and there are no register epochs or atomic batches. Then
/// no two keys of a shard have the same version. That finds a version that was given twice long before both writes happen to have the
/// same key.
/// </param>
public sealed class OneHistory(bool isOneLog) : Invariant
{
    private readonly Dictionary<(ShardId Shard, Version Version), string> _keys = [];
    private readonly Dictionary<(string Key, Version Version), string> _values = [];
    private readonly Dictionary<(ShardId Shard, EventPosition At), string> _events = [];
    private readonly Dictionary<HostedReplica, (EventLog Events, EventPosition At)> _cursors = [];

    /// <summary>How many versions clients may hold.</summary>
    public int Versions => _values.Count;

    /// <inheritdoc/>
    public override void Stepped(HostedReplica hosted)
    {
        if (hosted.Replica.AwaitsRecovery)
        {
            return;
        }

        var (events, applied) = (hosted.Replica.Events, hosted.Replica.LastApplied);
        var (watched, at) = _cursors.GetValueOrDefault(hosted);
        if (watched != events)
        {
            if (hosted.Node.Records.Stores.IsDropped(hosted.Replica.Cache!.Number))
            {
                return; // A stream has replaced its records on the disk. They are checked once the replica has heard of that.
            }

            at = events.Floor;
            var records = new Records(this, hosted);
            hosted.Records.Visit([], ref records);
        }

        if (at == events.End(applied))
        {
            return;
        }

        var read = new List<ShardEvent>();
        if (!events.Read(at, applied, default, int.MaxValue, int.MaxValue, read, out var reached))
        {
            reached = events.Floor; // Too many events at once: the next step goes on from the oldest.
        }

        _cursors[hosted] = (events, reached);
        foreach (var one in read.Where(static one => one.Kind <= ShardEventKind.Expire))
        {
            var key = Workload.Keys.Text(one.Key);
            var value = Workload.Keys.Text(one.Value);
            if (one.Kind == ShardEventKind.Put)
            {
                See(hosted, key, one.Version, value);
            }

            var text = $"{one.Kind} {key} {one.Version}";
            if (Differs(_events, (hosted.Genesis.Shard, one.After), text) is { } before)
            {
                throw Broken($"{hosted.Name} has '{text}' at the position {one.After} of a watch, and there was '{before}'");
            }
        }
    }

    /// <summary>The cluster is lost, and another one with the same flags gets its data from a backup.</summary>
    public void BeginAnew() => _cursors.Clear();

    private void See(HostedReplica hosted, string key, Version version, string value)
    {
        if (Differs(_values, (key, version), value) is { } other)
        {
            throw Broken($"{hosted.Name} gives version {version} of {key} to '{value}', and it was given to '{other}'");
        }

        if (isOneLog && Differs(_keys, (hosted.Genesis.Shard, version), key) is { } known)
        {
            throw Broken($"{hosted.Name} gives version {version} to {key}, and it was given to {known}");
        }
    }

    private static string? Differs<T>(Dictionary<T, string> known, T name, string text)
        where T : notnull => known.TryAdd(name, text) || known[name] == text ? null : known[name];

    // What clients read when a replica's events begin anew, for example after a recovery.
    private readonly struct Records(OneHistory history, HostedReplica hosted) : IRecordVisitor
    {
        public bool Visit(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, Version version, long expiresAtMs)
        {
            history.See(hosted, Encoding.UTF8.GetString(key), version, Encoding.UTF8.GetString(value));
            return true;
        }
    }
}
