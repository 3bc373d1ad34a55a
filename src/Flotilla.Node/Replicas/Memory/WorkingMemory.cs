using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Limits the memory that the long-running commands of all replicas hold together. A holder is a replica with such a command. Thread-safe.
/// <list type="bullet">
/// <item>Below the limit, all holders run at once.</item>
/// <item>A holder that has memory while the limit is exceeded must queue until it releases that memory. Only the first in the queue may
/// go on: it has the turn, and its memory does not count towards the limit.</item>
/// <item>Above twice the limit the memory is overdrawn. Then every holder must queue, even one that has no memory yet.</item>
/// </list>
/// </summary>
/// <param name="sharedBytes">The bytes that all replicas together may hold, not counting the one whose turn it is.</param>
internal sealed class WorkingMemory(long sharedBytes) : IWorkingMemory
{
    private readonly Lock _gate = new();
    private readonly Dictionary<object, long> _held = [];
    private readonly List<object> _queue = []; // It is the turn of the first holder.
    private readonly HashSet<object> _needTurn = []; // The holders that had memory while the limit was exceeded.
    private long _bytes;
    private volatile bool _isOverdrawn;

    public bool IsOverdrawn => _isOverdrawn;

    /// <summary>The bytes held by all except the holder whose turn it is.</summary>
    private long BytesOutsideTurn => _bytes - (_queue.Count > 0 ? _held[_queue[0]] : 0);

    /// <summary>Records how many bytes a holder has now, and returns whether it may go on.</summary>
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

            var mustQueue = _isOverdrawn || _needTurn.Contains(holder);
            if (!mustQueue)
            {
                // The holder may have queued only because the memory was overdrawn.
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
