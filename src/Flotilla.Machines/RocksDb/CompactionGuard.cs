using System.Collections.Concurrent;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Holds merges back after one has filled the disk, since each retry would take the log's room. Thread-safe.</summary>
/// <remarks>
/// A merge goes on once the disk has room for all its input. RocksDB's own rule is the same, but it also refuses requested compactions.
/// These mostly write far less than they read, and nothing else frees the space of deleted records.
/// </remarks>
internal sealed class CompactionGuard(FileDisk files)
{
    private const int PollIntervalMs = 1000;

    /// <summary>RocksDB deletes the inputs of a merge soon after it has reported its end.</summary>
    private const int DeletedAfterMs = 1000;

    private readonly object _gate = new();
    private readonly ConcurrentDictionary<string, (long Bytes, long UntilMs)> _inputs = new(StringComparer.Ordinal);
    private bool _isClosed;
    private int _requests;

    /// <summary>The size of the files whose merges have passed, until they are deleted.</summary>
    public long InputBytes =>
        _inputs.Values.Where(static input => input.UntilMs > Environment.TickCount64).Sum(static input => input.Bytes);

    /// <summary>A merge has failed for lack of room.</summary>
    public void Close() => Change(() => _isClosed = true);

    /// <summary>A merge has succeeded.</summary>
    public void Open() => Change(() => _isClosed = false);

    /// <summary>Lets all merges pass until <see cref="EndRequest"/>. A requested one may have to wait for the others.</summary>
    public void BeginRequest() => Change(() => _requests++);

    public void EndRequest() => Change(() => _requests--);

    /// <summary>Blocks the thread of a merge until it may begin.</summary>
    /// <param name="inputs">The paths of the files that it reads.</param>
    public void Pass(IReadOnlyList<string> inputs)
    {
        try
        {
            var sizes = inputs.Select(static path => (Path: path, new FileInfo(path).Length)).ToList();
            WaitForSpace(sizes.Sum(static input => input.Length));
            sizes.ForEach(input => _inputs[input.Path] = (input.Length, long.MaxValue));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The merge meets the same failure, and reports it.
        }
    }

    /// <summary>The merge of these files has ended, with or without success.</summary>
    public void Leave(IReadOnlyList<string> inputs)
    {
        var now = Environment.TickCount64;
        foreach (var input in _inputs)
        {
            if (input.Value.UntilMs <= now)
            {
                _inputs.TryRemove(input);
            }
            else if (inputs.Contains(input.Key, StringComparer.Ordinal))
            {
                _inputs[input.Key] = (input.Value.Bytes, now + DeletedAfterMs);
            }
        }
    }

    private void WaitForSpace(long bytes)
    {
        lock (_gate)
        {
            while (_isClosed && _requests == 0 && files.FreeBytes < bytes)
            {
                _ = Monitor.Wait(_gate, PollIntervalMs);
            }
        }
    }

    private void Change(Action change)
    {
        lock (_gate)
        {
            change();
            Monitor.PulseAll(_gate);
        }
    }
}
