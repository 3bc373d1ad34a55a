using System.Runtime.CompilerServices;

namespace Flotilla.Data.Cache;

/// <summary>The reads that a cache waits for, and the changes that each may have missed (<see cref="RecordCache"/>, 3).</summary>
/// <param name="cache">The cache.</param>
/// <param name="unwritten">Its first changes.</param>
internal sealed class PendingReads(RecordCache cache, ChangeLog unwritten)
{
    private readonly BTree _names = new();
    private readonly List<RecordRead> _new = [];
    private StrongBox<ChangeLog?> _forReads = new(unwritten); // those that begin now
    private StrongBox<ChangeLog?> _forEarlierReads = new();
    private long _windows;

    /// <summary>Requests the first records of a range, or with 0 bytes one key, unless that read is under way.</summary>
    public void Ask(KeyRange range, long maxBytes) => TryAdd(new RecordRead(cache, _forReads, range, maxBytes));

    /// <summary>Requests a window. False if too many reads are under way.</summary>
    public bool TryAsk(RecordWindow window) =>
        TryAdd(new RecordRead(cache, _forReads, window.Range, window.MaxBytes) { Window = window, WindowNumber = ++_windows });

    public void TakeNew(List<RecordRead> into)
    {
        into.AddRange(_new);
        _new.Clear();
    }

    /// <summary>False if the cache does not wait for this read.</summary>
    public bool TryRemove(RecordRead read) => read.Cache == cache && _names.Remove(read.Name);

    /// <summary>Frees the written changes if no read needs them.</summary>
    public void ForgetWritten() => _forEarlierReads.Value = _names.Count > 0 ? _forEarlierReads.Value : null;

    /// <summary>The disk has all changes before these.</summary>
    public void NoteWrittenBefore(ChangeLog changes)
    {
        if (_forReads.Value != changes)
        {
            _forEarlierReads.Value = null;
            _forEarlierReads = _forReads;
            _forReads = new(changes);
            ForgetWritten();
        }
    }

    private bool TryAdd(RecordRead read)
    {
        var name = read.Name;
        if (_names.Count >= RecordCache.MaxReads || _names.Contains(name))
        {
            return false;
        }

        _names.Put(name, [], Version.None, 0);
        _new.Add(read);
        return true;
    }
}
