using System.Collections.Concurrent;
using System.Text;
using Flotilla.Client;
using Flotilla.Redis;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// Remembers the keys that the verdict depends on, so that the final check needs no scan: the streams, the keys that could not be
/// copied, and the earliest expiry. Thread-safe.
/// </summary>
internal sealed class KeyNotes
{
    // Keys are Latin-1 strings here, which compare by content. A stream is known by its key in Redis, and a problem by its record key.
    private readonly ConcurrentDictionary<(int Database, string Key), bool> _streams = [];
    private readonly ConcurrentDictionary<string, Problem> _problems = new(StringComparer.Ordinal);
    private readonly Lock _gate = new();

    /// <summary>The earliest expiry time that any key has had when it was read; <see cref="long.MaxValue"/> if none had one.</summary>
    public long FirstExpiryMs { get; private set; } = long.MaxValue;

    /// <summary>All streams. Some of the keys may have been deleted or replaced since.</summary>
    public IEnumerable<(int Database, byte[] Key)> Streams =>
        _streams.Keys.Select(static stream => (stream.Database, Encoding.Latin1.GetBytes(stream.Key)));

    /// <summary>
    /// Whether following can continue without a key that Flotilla refuses. Apart from its size, the cause can be that a collection changed
    /// while it was read. It is then copied again anyway.
    /// </summary>
    public static bool IsAboutOneKey(CallError error) => error.Code is "too_large" or "bad_request" or "version_mismatch";

    /// <summary>Notes the streams and the expiry times among keys that were read.</summary>
    public void AddRead(int database, List<SourceKey> keys)
    {
        foreach (var stream in keys.Where(static key => key.Type == RecordType.Stream))
        {
            _streams[(database, Encoding.Latin1.GetString(stream.Key))] = true;
        }

        using var locked = _gate.EnterScope();
        FirstExpiryMs = keys.Select(static key => key.ExpiresAtMs).Where(static ms => ms != 0).Append(FirstExpiryMs).Min();
    }

    /// <summary>Notes that a key can't be copied, and so is absent, or that it loses a feature in Flotilla.</summary>
    public void AddLoss(int database, byte[] recordKey, string loss, bool isAbsent) =>
        _problems[Encoding.Latin1.GetString(recordKey)] = new(database, loss, IsLoss: true, isAbsent);

    /// <summary>Notes that Flotilla has refused a key.</summary>
    public void AddRefusal(int database, byte[] recordKey, CallError error) =>
        _problems[Encoding.Latin1.GetString(recordKey)] = error.Code is "too_large"
            ? new(database, "too large for Flotilla", IsLoss: true, IsAbsent: true)
            : new(database, $"refused: {error.Message}", IsLoss: false, IsAbsent: true);

    /// <summary>Whether a key is not in Flotilla because it could not be copied.</summary>
    public bool IsAbsent(byte[] recordKey) => _problems.GetValueOrDefault(Encoding.Latin1.GetString(recordKey)) is { IsAbsent: true };

    /// <summary>The number of keys of a database of Redis that are not in Flotilla because they could not be copied.</summary>
    public long CountAbsent(int database) => _problems.Values.Count(problem => problem.IsAbsent && problem.Database == database);

    /// <summary>Forgets a key that is about to be read again.</summary>
    public void Forget(int database, byte[] key, byte[] recordKey)
    {
        _streams.TryRemove((database, Encoding.Latin1.GetString(key)), out _);
        _problems.TryRemove(Encoding.Latin1.GetString(recordKey), out _);
    }

    /// <summary>Adds the keys that could not be copied to a report.</summary>
    public void ReportTo(Findings differences, Findings notCopied)
    {
        foreach (var (key, problem) in _problems)
        {
            (problem.IsLoss ? notCopied : differences).Add(problem.Reason, Encoding.Latin1.GetBytes(key));
        }
    }

    private sealed record Problem(int Database, string Reason, bool IsLoss, bool IsAbsent);
}
