namespace Flotilla.Machines.Sockets;

/// <summary>The order in which an <see cref="EventLoop"/> resumes waiting tasks within one pass (one iteration of the loop).</summary>
internal enum TurnPriority
{
    /// <summary>In the order of arrival, while the pass has time for clients.</summary>
    Normal,

    /// <summary>Before other clients, since this one sends little at a time.</summary>
    Light,

    /// <summary>First, and without a limit of time.</summary>
    Urgent,
}
