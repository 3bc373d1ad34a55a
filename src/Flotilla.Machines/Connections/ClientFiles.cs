using Flotilla.Machines.Real;

namespace Flotilla.Machines.Connections;

/// <summary>
/// Counts the file descriptors that all listeners of a process use for their clients. Each listener has a fixed share of them
/// (<see cref="ConnectionLimit"/>). Watches can be far more numerous than other connections, so they borrow what the listeners leave
/// unused. Thread-safe.
/// </summary>
public sealed class ClientFiles
{
    private const int QuartersOfAllListeners = 3;

    /// <summary>Whatever has been borrowed, a listener may use one in this many of the clients' descriptors.</summary>
    private const int GuaranteedOneIn = 24;

    private int _open;
    private int _borrowed;

    private static long Total => OpenFiles.ForClients(QuartersOfAllListeners, Machine.Current.MaxOpenFiles);

    /// <summary>Counts connections that were opened, or closed if the number is negative.</summary>
    internal void CountOpen(int change) => Interlocked.Add(ref _open, change);

    /// <summary>Borrows a descriptor beyond a listener's share. False if all are in use.</summary>
    internal bool TryBorrow()
    {
        if (Volatile.Read(ref _open) >= Total)
        {
            return false;
        }

        Interlocked.Increment(ref _borrowed);
        return true;
    }

    /// <summary>Returns a borrowed descriptor.</summary>
    internal void Return() => Interlocked.Decrement(ref _borrowed);

    /// <summary>Whether a listener can't use the rest of its share, because it has been borrowed.</summary>
    /// <param name="connections">The listener's open connections, without those that have borrowed a descriptor.</param>
    /// <param name="extra">How many connections are accepted beyond the limits, only to tell their clients why they are refused.</param>
    internal bool HaveRunOutFor(int connections, int extra) =>
        Volatile.Read(ref _borrowed) > 0 && Volatile.Read(ref _open) >= Total + extra && connections >= (Total / GuaranteedOneIn) + extra;
}
