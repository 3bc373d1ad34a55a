namespace Flotilla.Machines.Sockets;

/// <summary>When a task continues in a pass of an <see cref="EventLoop"/>.</summary>
internal enum TurnPriority
{
    /// <summary>In the order of arrival, while the pass has time for clients.</summary>
    Normal,

    /// <summary>Before other clients, since this one sends little at a time.</summary>
    Light,

    /// <summary>First, and without a limit of time.</summary>
    Urgent,
}
