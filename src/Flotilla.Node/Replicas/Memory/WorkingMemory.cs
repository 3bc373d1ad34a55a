using Flotilla.Shards.Hosting.Memory;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>Lets replicas with long commands take turns, in the order of their arrival, once they hold too much together.</summary>
/// <param name="sharedBytes">What all may hold beside the one whose turn it is.</param>
internal sealed class WorkingMemory(long sharedBytes) : IWorkingMemory
{
    private readonly Lock _gate = new();
    private readonly Dictionary<object, long> _held = [];
    private readonly List<object> _line = []; // The first has the turn.
    private readonly HashSet<object> _needTurn = []; // The others in line only wait until the memory is no longer overdrawn.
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
                _line.Remove(holder);
                return MemoryGrant.Shared;
            }

            if (!_line.Contains(holder))
            {
                _line.Add(holder);
                _ = Measure();
            }

            return _line[0] == holder ? MemoryGrant.Turn : MemoryGrant.None;
        }
    }

    public void Release(object holder)
    {
        lock (_gate)
        {
            _bytes -= _held.Remove(holder, out var bytes) ? bytes : 0;
            _line.Remove(holder);
            _needTurn.Remove(holder);
            _ = Measure();
        }
    }

    // Returns what is held without the turn.
    private long Measure()
    {
        var bytes = _bytes - (_line.Count > 0 ? _held[_line[0]] : 0);
        _isOverdrawn = bytes > 2 * sharedBytes;
        return bytes;
    }
}
