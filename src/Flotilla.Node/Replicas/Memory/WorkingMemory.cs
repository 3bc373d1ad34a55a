using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Limits the memory that the long-running commands of all replicas hold together. Below the limit, all run at once. A replica that holds
/// memory while the limit is exceeded must queue, and only the first in the queue may go on. Above twice the limit the memory is overdrawn,
/// and every replica that asks must queue. Thread-safe.
/// </summary>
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

    /// <summary>The bytes held by all except the holder whose turn it is.</summary>
    private long BytesOutsideTurn => _bytes - (_queue.Count > 0 ? _held[_queue[0]] : 0);

    public MemoryGrant Hold(object holder, long bytes)
    {
        lock (_gate)
        {
            _bytes += bytes - _held.GetValueOrDefault(holder);
            _held[holder] = bytes;
            UpdateOverdrawn();
            if (BytesOutsideTurn > sharedBytes && bytes > 0)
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
                UpdateOverdrawn();
            }

            return _queue[0] == holder ? MemoryGrant.Turn : MemoryGrant.None;
        }
    }

    public void Release(object holder)
    {
        lock (_gate)
        {
            if (_held.Remove(holder, out var bytes))
            {
                _bytes -= bytes;
            }

            _queue.Remove(holder);
            _needTurn.Remove(holder);
            UpdateOverdrawn();
        }
    }

    private void UpdateOverdrawn() => _isOverdrawn = BytesOutsideTurn > 2 * sharedBytes;
}
