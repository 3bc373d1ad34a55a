using System.Collections.Concurrent;

namespace Flotilla.Node;

/// <summary>A bounded pool of reusable objects. Thread-safe. Objects beyond its capacity go to the garbage collector.</summary>
internal sealed class ObjectPool<T>(Func<T> create, int capacity)
    where T : class
{
    private readonly ConcurrentQueue<T> _free = new();
    private T? _fast; // One free object outside the queue, which is cheaper to take and to put back.
    private int _queuedCount;

    /// <summary>Returns a free object, or a new one.</summary>
    public T Rent()
    {
        var item = _fast;
        if (item is not null && Interlocked.CompareExchange(ref _fast, null, item) == item)
        {
            return item;
        }

        if (_free.TryDequeue(out item))
        {
            Interlocked.Decrement(ref _queuedCount);
            return item;
        }

        return create();
    }

    /// <summary>Returns an object to the pool. The caller must not use it afterwards.</summary>
    public void Return(T item)
    {
        if (_fast is null && Interlocked.CompareExchange(ref _fast, item, null) is null)
        {
            return;
        }

        if (Interlocked.Increment(ref _queuedCount) <= capacity)
        {
            _free.Enqueue(item);
        }
        else
        {
            Interlocked.Decrement(ref _queuedCount);
        }
    }
}
