using System.Text;
using System.Threading.Channels;
using Flotilla.Backup.Rebuild;
using Flotilla.Contracts;

namespace Flotilla.Cli.FromRedis.Following;

/// <summary>Each queue has its own worker, so that large collections do not delay the other keys.</summary>
internal enum KeyQueue
{
    /// <summary>Every changed key begins here.</summary>
    Ordinary,

    /// <summary>Keys that were found to hold large collections.</summary>
    Large,
}

/// <summary>
/// The keys that must be copied again. A key waits only once, however often it changes, and only one worker has it at a time. If it changes
/// while a worker has it, it waits again afterwards. Thread-safe.
/// </summary>
/// <param name="time">The clock.</param>
/// <param name="maxBytes">About how much memory the keys may take.</param>
internal sealed class PendingChanges(TimeProvider time, long maxBytes = 256 << 20)
{
    private const int EntryBytes = 150;
    private readonly Lock _gate = new();

    // Keys are Latin-1 strings here, which have one character for each byte and compare by content.
    private readonly Dictionary<string, Change> _changes = new(StringComparer.Ordinal);
    private readonly Channel<string>[] _queues = [Channel.CreateUnbounded<string>(), Channel.CreateUnbounded<string>()];
    private long _bytes;

    /// <summary>The number of keys that wait, or that a worker has.</summary>
    public int Count
    {
        get
        {
            using var locked = _gate.EnterScope();
            return _changes.Count;
        }
    }

    /// <summary>Whether a caller that can wait should add no more keys for now.</summary>
    public bool IsCrowded => Volatile.Read(ref _bytes) > maxBytes / 8;

    /// <summary>When the oldest change that is not applied yet was added, by the monotonic clock; null if there is none.</summary>
    public long? FindOldestMs()
    {
        using var locked = _gate.EnterScope();
        return _changes.Count == 0 ? null : _changes.Values.Min(static change => change.SinceMs);
    }

    /// <summary>Adds a key that has changed.</summary>
    /// <exception cref="CopyException">There are too many keys, which is a <see cref="Gap"/>.</exception>
    public void Add(byte[] key)
    {
        var name = Encoding.Latin1.GetString(key);
        using var locked = _gate.EnterScope();
        if (_changes.TryGetValue(name, out var change))
        {
            change.AgainSinceMs ??= change.IsTaken ? time.MonotonicMs() : null;
            return;
        }

        if (_bytes + BytesOf(name) > maxBytes)
        {
            throw Gap.Because($"Redis changes faster than Flotilla can follow, and {_changes.Count:N0} keys were waiting");
        }

        _bytes += BytesOf(name);
        Enqueue(KeyQueue.Ordinary, name, time.MonotonicMs());
    }

    /// <summary>Waits for keys, and takes the oldest. The caller must then <see cref="Complete"/> or <see cref="Return"/> each.</summary>
    public async Task<List<byte[]>> TakeAsync(KeyQueue queue, int maxKeys, CancellationToken stop)
    {
        var waiting = _queues[(int)queue].Reader;
        await waiting.WaitToReadAsync(stop);
        var keys = new List<byte[]>();
        using var locked = _gate.EnterScope();
        while (keys.Count < maxKeys && waiting.TryRead(out var name))
        {
            _changes[name].IsTaken = true;
            keys.Add(Encoding.Latin1.GetBytes(name));
        }

        return keys;
    }

    /// <summary>Notes that Flotilla has what Redis had after the key was taken.</summary>
    public void Complete(byte[] key)
    {
        var name = Encoding.Latin1.GetString(key);
        using var locked = _gate.EnterScope();
        if (_changes[name].AgainSinceMs is { } sinceMs)
        {
            Enqueue(KeyQueue.Ordinary, name, sinceMs);
        }
        else
        {
            _changes.Remove(name);
            _bytes -= BytesOf(name);
        }
    }

    /// <summary>Puts a key that was taken, but is not done, at the end of a queue.</summary>
    public void Return(byte[] key, KeyQueue queue)
    {
        var name = Encoding.Latin1.GetString(key);
        using var locked = _gate.EnterScope();
        Enqueue(queue, name, _changes[name].SinceMs);
    }

    private static long BytesOf(string name) => EntryBytes + (2L * name.Length);

    private void Enqueue(KeyQueue queue, string name, long sinceMs)
    {
        _changes[name] = new Change(sinceMs);
        _ = _queues[(int)queue].Writer.TryWrite(name);
    }

    private sealed record Change(long SinceMs)
    {
        public bool IsTaken { get; set; }

        // When the key first changed after a worker had taken it; null if it has not.
        public long? AgainSinceMs { get; set; }
    }
}
