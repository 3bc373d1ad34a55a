using Flotilla.Machines.Connections;

namespace Flotilla.Node.Replicas.Memory;

/// <summary>
/// Counts the bytes that the kernel keeps for a stalled client as <see cref="RequestMemory"/>, because they are charged to the process's
/// container like its heap. Create it when a send has to wait for the client, and dispose of it when the send has ended. Thread-safe.
/// </summary>
public sealed class UnsentBytes : IDisposable
{
    /// <summary>The kernel may exceed its limit by a segment, so this is more than that limit.</summary>
    private const int CountedBytes = 2 * Acceptor.MaxUnsentBytes;

    /// <summary>A large message can make thousands of healthy clients wait for a moment. That must not get them disconnected.</summary>
    private static readonly TimeSpan StalledAfter = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly RequestMemory _memory;
    private readonly IDisposable _timer;
    private IDisposable? _counted;
    private bool _isDisposed;

    /// <summary>Starts to wait for a client.</summary>
    /// <param name="memory">The memory that the bytes count against.</param>
    /// <param name="disconnect">Called from any thread if there is no memory for the bytes, or if other clients need it.</param>
    /// <param name="isSpared">See <see cref="RequestMemory.AwaitClient"/>.</param>
    public UnsentBytes(RequestMemory memory, Action disconnect, bool isSpared = false)
    {
        _memory = memory;
        _timer = Machine.Current.After(StalledAfter, () => Count(disconnect, isSpared));
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _timer.Dispose();
        lock (_gate)
        {
            _isDisposed = true;
            if (_counted is not null)
            {
                _counted.Dispose();
                _counted = null;
                _memory.Return(CountedBytes);
            }
        }
    }

    private void Count(Action disconnect, bool isSpared)
    {
        lock (_gate)
        {
            if (_isDisposed)
            {
                return;
            }

            if (_memory.TryTakeForStalled(CountedBytes))
            {
                _counted = _memory.AwaitClient(static () => CountedBytes, disconnect, isSpared);
                return;
            }
        }

        disconnect();
    }
}
