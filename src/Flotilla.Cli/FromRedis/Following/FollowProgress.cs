using System.Collections.Concurrent;
using System.Text;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>What <c>copy-redis --follow</c> keeps from one <see cref="FollowSession"/> to the next. Thread-safe.</summary>
internal sealed class FollowProgress
{
    // Keys of Redis as Latin-1 strings, which compare by content.
    private readonly ConcurrentDictionary<string, bool> _inDoubt = new(StringComparer.Ordinal);
    private long _copied;
    private long _deleted;
    private volatile bool _hasCaughtUp;

    /// <summary>The databases that are followed.</summary>
    public FollowedDatabases Databases { get; } = new();

    /// <summary>Whether any session has caught up. From then on, Ctrl-C asks for the verdict instead of interrupting the command.</summary>
    public bool HasCaughtUp
    {
        get => _hasCaughtUp;
        set => _hasCaughtUp = value;
    }

    /// <summary>The number of keys in the last complete comparison.</summary>
    public long Compared { get; set; }

    /// <summary>Counts keys that were stored or deleted in Flotilla.</summary>
    public void Count(long copied, long deleted)
    {
        Interlocked.Add(ref _copied, copied);
        Interlocked.Add(ref _deleted, deleted);
    }

    /// <summary>Notes a record that a late attempt of a write may still change.</summary>
    public void AddInDoubt(byte[] recordKey) =>
        _inDoubt[Encoding.Latin1.GetString(recordKey.AsSpan(RedisDatabase.PrefixLength(recordKey)))] = true;

    /// <summary>Returns and forgets the keys of Redis whose records are in doubt.</summary>
    public List<byte[]> TakeInDoubt() => [.. _inDoubt.Keys.Where(key => _inDoubt.TryRemove(key, out _)).Select(Encoding.Latin1.GetBytes)];

    /// <summary>The report if the final check could not tell whether both sides are equal.</summary>
    public CopyReport Inconclusive(string reason) => ReportOf([], [], new SwitchVerdict(Safe: false, Conclusive: false, reason));

    /// <summary>The report if Redis was quiet during the final check, and no change was missed.</summary>
    public CopyReport Conclusive(IReadOnlyList<Finding> differences, IReadOnlyList<Finding> notCopied, IReadOnlyList<string> warnings)
    {
        var reason = (differences.Count, notCopied.Count) switch
        {
            ( > 0, _) => "Redis and Flotilla differ",
            (_, > 0) => "Redis and Flotilla are equal, except for the keys that can't be copied",
            _ => "Redis and Flotilla are equal",
        };
        var isSafe = differences.Count == 0;
        if (isSafe && warnings.Count > 0)
        {
            reason += ". But Flotilla lacks something that Redis uses, so read the warnings first";
        }

        return ReportOf(differences, notCopied, new SwitchVerdict(isSafe, Conclusive: true, reason)) with { Warnings = warnings };
    }

    private CopyReport ReportOf(IReadOnlyList<Finding> differences, IReadOnlyList<Finding> notCopied, SwitchVerdict verdict) =>
        new(Interlocked.Read(ref _copied), Interlocked.Read(ref _deleted), Compared, differences, notCopied, verdict);
}
