using Flotilla.Machines.Sockets;

namespace Flotilla.Machines.Real;

/// <summary>
/// Lets one thread wait for many sockets, like <c>epoll</c> in edge-triggered mode: only changes are reported, so unread bytes cost
/// nothing. After a read, new bytes are reported; after a send into a full buffer, new buffer space is. A socket's <i>name</i> is the
/// number under which its events are reported. Any thread may add sockets, remove them, and wake the poller.
/// </summary>
internal interface IPoller : IDisposable
{
    /// <summary>An event of the last wait. Its name may not belong to any socket.</summary>
    (long Name, SocketEvents Events) this[int index] { get; }

    /// <summary>Reports the events of a socket under a positive name from now on.</summary>
    /// <exception cref="System.ComponentModel.Win32Exception">The system lacks the resources to monitor another socket.</exception>
    void Watch(KernelSocket socket, long name);

    /// <summary>Reports no more events of a socket, so it may be closed. Those of the last wait may still name it.</summary>
    void Forget(KernelSocket socket);

    /// <summary>Ends the present or the next wait, if there is one.</summary>
    void Wake();

    /// <summary>Waits for events, and returns how many there are. It may return early without any.</summary>
    /// <param name="timeoutMs">The longest wait; -1 for no limit.</param>
    int Wait(int timeoutMs);
}
