using Flotilla.Machines.Sockets;

namespace Flotilla.Machines.Real;

/// <summary>
/// Lets one thread wait for many sockets, like <c>epoll</c> in edge-triggered mode: only changes are reported, so unread bytes cost
/// nothing. After a read, new bytes are reported. After a send into a full buffer, new buffer space is reported. Events identify their
/// socket by the number that was given to <see cref="Watch"/>. Any thread may add sockets, remove them, and wake the poller.
/// </summary>
internal interface IPoller : IDisposable
{
    /// <summary>An event of the last wait. <c>Name</c> is the socket's number. Ignore an event with an unknown number.</summary>
    (long Name, SocketEvents Events) this[int index] { get; }

    /// <summary>Reports the events of a socket under a positive number from now on.</summary>
    /// <exception cref="System.ComponentModel.Win32Exception">The system lacks the resources to monitor another socket.</exception>
    void Watch(KernelSocket socket, long socketNumber);

    /// <summary>Stops watching a socket, which may then be closed. The events of the last wait may still include the socket.</summary>
    void Forget(KernelSocket socket);

    /// <summary>Ends the present or the next wait, if there is one.</summary>
    void Wake();

    /// <summary>Waits for events, and returns how many there are. It may return early without any.</summary>
    /// <param name="timeoutMs">The longest wait; -1 for no limit.</param>
    int Wait(int timeoutMs);
}
