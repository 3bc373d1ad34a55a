using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>Holds merges back after one has filled the disk, since each retry would take the log's room. Thread-safe.</summary>
/// <remarks>
/// A merge goes on once the disk has room for all its input. RocksDB's own rule is the same, but it also refuses requested compactions.
/// These mostly write far less than they read, and nothing else frees the space of deleted records.
/// </remarks>
internal sealed class MergeGate(FileDisk files)
{
    private const int LookEveryMs = 1000;

    private readonly object _gate = new();
    private bool _isClosed;
    private int _requests;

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
        lock (_gate)
        {
            while (_isClosed && _requests == 0 && LacksRoomFor(inputs))
            {
                _ = Monitor.Wait(_gate, LookEveryMs);
            }
        }
    }

    private bool LacksRoomFor(IReadOnlyList<string> inputs)
    {
        try
        {
            return files.FreeBytes < inputs.Sum(static path => new FileInfo(path).Length);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return false; // The merge meets the same failure, and reports it.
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
