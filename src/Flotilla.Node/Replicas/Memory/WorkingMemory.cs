using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>Makes replicas with long commands take turns, in order of arrival, once they hold too much memory together.</summary>
/// <param name="sharedBytes">The bytes that all replicas together may hold, not counting the one whose turn it is.</param>
internal sealed class WorkingMemory(long sharedBytes) : IWorkingMemory
{
    private readonly Lock _gate = new();
    private readonly Dictionary<object, long> _held = [];
    private readonly List<object> _queue = []; // It is the turn of the first holder.
    private readonly HashSet<object> _needTurn = []; // Other queued holders wait only until the memory is no longer overdrawn.
    private long _bytes;
    private volatile bool _isOverdrawn;

    public bool IsOverdrawn => _isOverdrawn;

    public MemoryGrant Hold(object holder, long bytes)
    {
        lock (_gate)
        {
            _bytes += bytes - _held.GetValueOrDefault(holder);
            _held[holder] = bytes;
            if (Measure() > sharedBytes && bytes > 0)
            {
                _needTurn.Add(holder);
            }

            if (!_isOverdrawn && !_needTurn.Contains(holder))
            {
                _queue.Remove(holder);
                return MemoryGrant.Shared;
            }

            if (!_queue.Contains(holder))
            {
                _queue.Add(holder);
                _ = Measure();
            }

            return _queue[0] == holder ? MemoryGrant.Turn : MemoryGrant.None;
        }
    }

    public void Release(object holder)
    {
        lock (_gate)
        {
            _bytes -= _held.Remove(holder, out var bytes) ? bytes : 0;
            _queue.Remove(holder);
            _needTurn.Remove(holder);
            _ = Measure();
        }
    }

    // Returns the bytes held by all except the holder whose turn it is.
    private long Measure()
    {
        var bytes = _bytes - (_queue.Count > 0 ? _held[_queue[0]] : 0);
        _isOverdrawn = bytes > 2 * sharedBytes;
        return bytes;
    }
}
