using System.Runtime.CompilerServices;

namespace Flotilla.Machines.Sockets;

/// <summary>
/// Awaiting this lets the tasks that are ready on an <see cref="EventLoop"/> run first. The awaiting task then continues on that loop.
/// </summary>
/// <param name="Loop">The loop; null to continue at once.</param>
public readonly record struct NextTurn(EventLoop? Loop) : INotifyCompletion
{
    /// <summary>Whether there is no loop to wait for.</summary>
    public bool IsCompleted => Loop is null;

    /// <summary>Returns this value, which is its own awaiter.</summary>
    public NextTurn GetAwaiter() => this;

    /// <summary>Ends the wait, which has no result.</summary>
#pragma warning disable CA1822 // The compiler calls it on the awaiter.
    public void GetResult()
#pragma warning restore CA1822
    {
        // Nothing can fail.
    }

    /// <inheritdoc/>
    public void OnCompleted(Action continuation) => EventLoop.Continue(Loop, new(static action => ((Action)action!)(), continuation));
}
