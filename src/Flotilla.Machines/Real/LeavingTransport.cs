using System.Net;
using Microsoft.AspNetCore.Connections;

namespace Flotilla.Machines.Real;

/// <summary>
/// A transport that shuts down without losing a connection's first request. While the listener drains, each response closes its connection,
/// so a busy client reconnects for each request. When the server stops, it closes connections that have had no request yet, although one
/// may be in flight. So this transport first stops accepting, and then waits until the connections that were accepted during the drain are
/// closed.
/// </summary>
/// <param name="inner">The transport that opens the listeners.</param>
/// <param name="leaving">Cancelled when the listener begins to drain.</param>
internal sealed class LeavingTransport(IConnectionListenerFactory inner, CancellationToken leaving) : IConnectionListenerFactory
{
    /// <inheritdoc/>
    public async ValueTask<IConnectionListener> BindAsync(EndPoint endpoint, CancellationToken cancellationToken = default) =>
        new Listener(await inner.BindAsync(endpoint, cancellationToken), leaving);

    private sealed class Listener(IConnectionListener inner, CancellationToken leaving) : IConnectionListener
    {
        private readonly TaskCompletionSource _allClosed = new(TaskCreationOptions.RunContinuationsAsynchronously);

        // Connections that were accepted during the drain and are still open, plus one for the listener itself while it may accept more.
        private int _openCount = 1;
        private int _hasStoppedAccepting; // 0 or 1

        public EndPoint EndPoint => inner.EndPoint;

        public async ValueTask<ConnectionContext?> AcceptAsync(CancellationToken cancellationToken = default)
        {
            try
            {
                var connection = await inner.AcceptAsync(cancellationToken);
                if (connection is null)
                {
                    StopCountingListener();
                }
                else if (leaving.IsCancellationRequested)
                {
                    Interlocked.Increment(ref _openCount);
                    connection.ConnectionClosed.UnsafeRegister(static listener => ((Listener)listener!).CountDown(), this);
                }

                return connection;
            }
            catch
            {
                StopCountingListener();
                throw;
            }
        }

        public async ValueTask UnbindAsync(CancellationToken cancellationToken = default)
        {
            await inner.UnbindAsync(cancellationToken);
            await _allClosed.Task.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        public ValueTask DisposeAsync() => inner.DisposeAsync();

        // The listener accepts no more connections, so remove its own share of _openCount. Only the first call has an effect.
        private void StopCountingListener()
        {
            if (Interlocked.Exchange(ref _hasStoppedAccepting, 1) == 0)
            {
                CountDown();
            }
        }

        private void CountDown()
        {
            if (Interlocked.Decrement(ref _openCount) == 0)
            {
                _allClosed.TrySetResult();
            }
        }
    }
}
