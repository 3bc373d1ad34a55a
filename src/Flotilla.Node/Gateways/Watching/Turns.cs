using System.Threading.Channels;

namespace Flotilla.Node.Gateways.Watching;

/// <summary>A semaphore that serves its waiters in order. Unlike <see cref="SemaphoreSlim"/>, the simulator can cancel its waits.</summary>
/// <param name="count">How many tasks may have a turn at a time.</param>
internal sealed class Turns(int count)
{
    // Has one item for each turn that is taken.
    private readonly Channel<bool> _taken = Channel.CreateBounded<bool>(count);

    /// <summary>Waits for a turn, which lasts until the result is disposed.</summary>
    public async ValueTask<IDisposable> TakeAsync(CancellationToken cancellation)
    {
        await _taken.Writer.WriteAsync(true, cancellation);
        return new Turn(_taken.Reader);
    }

    private sealed class Turn(ChannelReader<bool> taken) : IDisposable
    {
        public void Dispose() => _ = taken.TryRead(out _);
    }
}
