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

    // Large enough that one wait also reports a stream to another node while this many clients are ready.
    private const int MaxEvents = 4096;

    private const int CloseOnExec = 0x80000;
    private const int Add = 1;
    private const int Delete = 2;
    private const int Interrupted = 4;
    private const uint EdgeTriggered = 1u << 31;

    // A struct epoll_event has 4 bytes of flags and 8 bytes of user data, which hold the socket's name (its number on the loop). Only
    // on x64 is there no padding between the two fields.
    private static readonly int SocketNumberOffset = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 4 : 8;
    private static readonly int EventBytes = SocketNumberOffset + sizeof(long);

    private readonly SafeFileHandle _epoll = Opened(Create(CloseOnExec));
    private readonly SafeFileHandle _wakeEvent = Opened(CreateEvent(0, CloseOnExec));
    private readonly byte[] _events = new byte[MaxEvents * EventBytes];

    // Each write to the eventfd triggers a new edge, so it never needs to be read.
    public Epoll() => Change(Add, _wakeEvent, SocketEvents.Readable, WakeNumber);

    /// <inheritdoc/>
    public void Watch(KernelSocket socket, long name) =>
        Change(Add, socket.Socket.SafeHandle, SocketEvents.Readable | SocketEvents.Writable | SocketEvents.Ended, name);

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

    private void Change(int operation, SafeHandle file, SocketEvents events, long name)
    {
        Span<byte> wanted = stackalloc byte[EventBytes];
        _ = BitConverter.TryWriteBytes(wanted, (uint)events | EdgeTriggered);
        _ = BitConverter.TryWriteBytes(wanted[SocketNumberOffset..], name);
        if (Control(_epoll, operation, file, wanted) != 0)
        {
            throw new Win32Exception();
        }
    }

    private static SafeFileHandle Opened(int file) => file >= 0 ? new SafeFileHandle(file, ownsHandle: true) : throw new Win32Exception();

    [LibraryImport("libc", EntryPoint = "epoll_create1", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Create(int flags);

    [LibraryImport("libc", EntryPoint = "epoll_ctl", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int Control(SafeHandle epoll, int operation, SafeHandle file, ReadOnlySpan<byte> wanted);

    [LibraryImport("libc", EntryPoint = "epoll_wait", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int WaitFor(SafeHandle epoll, Span<byte> events, int most, int timeoutMs);

    [LibraryImport("libc", EntryPoint = "eventfd", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial int CreateEvent(uint first, int flags);

    [LibraryImport("libc", EntryPoint = "write")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial nint Write(SafeHandle file, in long number, nint bytes);
}
