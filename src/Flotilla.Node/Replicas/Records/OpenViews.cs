using Flotilla.Machines.Disk;

namespace Flotilla.Node.Replicas.Records;

/// <summary>
/// Tracks the open views (read snapshots) of the record store. A view keeps the records that were deleted after it was taken, so a
/// compaction can free their space only once the older views are closed. Thread-safe.
/// </summary>
internal sealed class OpenViews
{
    private readonly Lock _gate = new();
    private readonly List<View> _open = []; // Oldest first.

    /// <summary>Whether a view was taken before <see cref="RecordWriter.Changes"/> had reached this number.</summary>
    public bool HasAnyBefore(long changes)
    {
        lock (_gate)
        {
            return _open is [var oldest, ..] && oldest.Changes < changes;
        }
    }

    /// <summary>Takes over a view that was taken after so many changes. The result closes it.</summary>
    public IDisposable Add(IDiskView view, long changes)
    {
        lock (_gate)
        {
            _open.Add(new View(this, view, changes));
            return _open[^1];
        }
    }

    /// <summary>Closes the views that their readers have left open, because the node stops.</summary>
    public void CloseAll()
    {
        lock (_gate)
        {
            _open.ToList().ForEach(static view => view.Dispose());
        }
    }

    private sealed class View(OpenViews views, IDiskView view, long changes) : IDisposable
    {
        public long Changes => changes;

        public void Dispose()
        {
            lock (views._gate)
            {
                if (views._open.Remove(this))
                {
                    view.Dispose();
                }
            }
        }
    }
}
