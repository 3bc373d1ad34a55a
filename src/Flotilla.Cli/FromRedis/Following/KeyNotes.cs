using System.Collections.Concurrent;
using System.Text;
using Flotilla.Client;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>
/// Remembers the keys that the verdict depends on, so that the final check needs no scan: the streams, and the keys that could not be
/// copied. Thread-safe.
/// </summary>
internal sealed class KeyNotes
{
    // Keys are Latin-1 strings here, which compare by content. A stream is known by its key in Redis, and a problem by its record key.
    private readonly ConcurrentDictionary<(int Database, string Key), bool> _streams = [];
    private readonly ConcurrentDictionary<string, Problem> _problems = new(StringComparer.Ordinal);

    /// <summary>All streams. Some of the keys may have been deleted or replaced since.</summary>
    public IEnumerable<(int Database, byte[] Key)> Streams =>
        _streams.Keys.Select(static stream => (stream.Database, Encoding.Latin1.GetBytes(stream.Key)));

    /// <summary>
    /// Whether following can continue without a key that Flotilla refuses. Apart from its size, the cause can be that a collection changed
    /// while it was read. It is then copied again anyway.
    /// </summary>
    public static bool IsAboutOneKey(CallError error) => error.Code is "too_large" or "bad_request" or "version_mismatch";

    /// <summary>Notes a stream.</summary>
    public void AddStream(int database, byte[] key) => _streams[(database, Encoding.Latin1.GetString(key))] = true;

    /// <summary>Notes that a key can't be copied, or loses a feature in Flotilla.</summary>
    public void AddLoss(byte[] recordKey, string loss) => _problems[Encoding.Latin1.GetString(recordKey)] = new(loss, IsLoss: true);

    /// <summary>Notes that Flotilla has refused a key.</summary>
    public void AddRefusal(byte[] recordKey, CallError error) => _problems[Encoding.Latin1.GetString(recordKey)] =
        error.Code is "too_large" ? new("too large for Flotilla", IsLoss: true) : new($"refused: {error.Message}", IsLoss: false);

    /// <summary>Whether a key is known to be one that can't be copied.</summary>
    public bool HasLoss(byte[] recordKey) => _problems.GetValueOrDefault(Encoding.Latin1.GetString(recordKey)) is { IsLoss: true };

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

    private sealed record Problem(string Reason, bool IsLoss);
}
