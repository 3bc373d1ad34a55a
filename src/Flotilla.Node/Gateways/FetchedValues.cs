using Flotilla.Node.Replicas.Memory;

namespace Flotilla.Node.Gateways;

/// <summary>
/// Limits the memory for the values that the gets of one batch fetch. A request of a few bytes can ask for gigabytes, and the batch's
/// caller learns the lengths only at the end. So each value reserves memory when it arrives, until the batch is disposed. The first few
/// bytes need no reservation. Thread-safe.
/// </summary>
/// <param name="memory">The memory of all batches.</param>
internal sealed class FetchedValues(RequestMemory memory) : IDisposable
{
    private readonly Lock _gate = new();
    private int _uncountedBytes;
    private long _reservedBytes;
    private bool _hasEnded;

    /// <summary>Reserves memory for a value. False if there is none: drop the value.</summary>
    public bool TryHold(int bytes)
    {
        lock (_gate)
        {
            if (_uncountedBytes + bytes <= RequestMemory.Small)
            {
                _uncountedBytes += bytes;
                return true;
            }

            // An abandoned attempt may get its answer after the batch has ended.
            var isHeld = !_hasEnded && memory.TryTake(bytes);
            if (isHeld)
            {
                _reservedBytes += bytes;
            }

            return isHeld;
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        lock (_gate)
        {
            memory.Return(_reservedBytes);
            _reservedBytes = 0;
            _hasEnded = true;
        }
    }
}
