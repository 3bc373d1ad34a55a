using System.ComponentModel;
using System.Runtime.InteropServices;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;
using Microsoft.Win32.SafeHandles;

namespace Flotilla.Machines.Linux;

/// <summary>
/// Linux's <c>epoll</c>: one thread waits for many sockets. It reports changes (edge-triggered), so a socket that has bytes is reported
/// again only when more arrive. One thread waits; any thread may call the other members.
/// </summary>
internal sealed partial class Epoll : IPoller
{
    /// <summary>The number under which <see cref="Wake"/> is reported. The numbers of sockets are positive.</summary>
    private const long WakeNumber = 0;

    // The events of one wait. The number is large, so that ready clients rarely crowd out a connection to another node.
    private const int MaxEvents = 4096;

    private const int CloseOnExec = 0x80000;
    private const int Add = 1; // EPOLL_CTL_ADD
    private const int Delete = 2; // EPOLL_CTL_DEL
    private const int Interrupted = 4; // EINTR
    private const uint EdgeTriggered = 1u << 31;

    // A struct epoll_event has 4 bytes of flags and 8 bytes of user data, which hold the socket's number. Only
    // on x64 is there no padding between the two fields.
    private static readonly int SocketNumberOffset = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 4 : 8;
    private static readonly int EventBytes = SocketNumberOffset + sizeof(long);

    private readonly SafeFileHandle _epoll = HandleOrThrow(Create(CloseOnExec));
    private readonly SafeFileHandle _wakeEvent = HandleOrThrow(CreateEvent(0, CloseOnExec));
    private readonly byte[] _events = new byte[MaxEvents * EventBytes];

    // Wake writes to an eventfd that epoll watches too. Each write triggers a new edge, so the eventfd never needs to be read.
    public Epoll() => Change(Add, _wakeEvent, SocketEvents.Readable, WakeNumber);

    /// <inheritdoc/>
    public void Watch(KernelSocket socket, long socketNumber) =>
        Change(Add, socket.Socket.SafeHandle, SocketEvents.Readable | SocketEvents.Writable | SocketEvents.Ended, socketNumber);

    /// <inheritdoc/>
    public void Forget(KernelSocket socket) => Change(Delete, socket.Socket.SafeHandle, default, default);

    /// <inheritdoc/>
    public void Wake()
    {
        try
        {
            _ = Write(_wakeEvent, 1, sizeof(long));
        }
        catch (ObjectDisposedException)
        {
            // The poller was disposed meanwhile, so there is no wait left to end.
        }
    }

    /// <inheritdoc/>
    public int Wait(int timeoutMs)
    {
        var count = WaitFor(_epoll, _events, MaxEvents, timeoutMs);
        if (count >= 0)
        {
            return count;
        }

        return Marshal.GetLastPInvokeError() == Interrupted ? 0 : throw new Win32Exception();
    }

    /// <inheritdoc/>
    public (long Name, SocketEvents Events) this[int index]
    {
        get
        {
            var start = index * EventBytes;
            var events = (SocketEvents)BitConverter.ToInt32(_events, start);
            var socketNumber = BitConverter.ToInt64(_events, start + SocketNumberOffset);
            return (socketNumber, events);
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _wakeEvent.Dispose();
        _epoll.Dispose();
    }

    private void Change(int operation, SafeHandle file, SocketEvents events, long socketNumber)
    {
        Span<byte> epollEvent = stackalloc byte[EventBytes];
        _ = BitConverter.TryWriteBytes(epollEvent, (uint)events | EdgeTriggered);
        _ = BitConverter.TryWriteBytes(epollEvent[SocketNumberOffset..], socketNumber);
        if (Control(_epoll, operation, file, epollEvent) != 0)
        {
            throw new Win32Exception();
        }
    }

    private static SafeFileHandle HandleOrThrow(int descriptor) =>
        descriptor >= 0 ? new SafeFileHandle(descriptor, ownsHandle: true) : throw new Win32Exception();

    [LibraryImport("libc", EntryPoint = "epoll_create1", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Create(int flags);

    [LibraryImport("libc", EntryPoint = "epoll_ctl", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Control(SafeHandle epoll, int operation, SafeHandle file, ReadOnlySpan<byte> epollEvent);

    [LibraryImport("libc", EntryPoint = "epoll_wait", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int WaitFor(SafeHandle epoll, Span<byte> events, int maxEvents, int timeoutMs);

    [LibraryImport("libc", EntryPoint = "eventfd", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int CreateEvent(uint initialValue, int flags);

    [LibraryImport("libc", EntryPoint = "write")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial nint Write(SafeHandle file, in long number, nint bytes);
}
