using System.ComponentModel;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Flotilla.Bench.Loads;

/// <summary>Lets one thread wait for many sockets. Asynchronous sockets would pass each reply to another thread.</summary>
internal sealed class Epoll : IDisposable
{
    private const int CloseOnExec = 0x80000;
    private const int AddOperation = 1;
    private const int Readable = 1;
    private const int Interrupted = 4;
    private const int MaxEvents = 256;

    // An event is a mask of 32 bits and the caller's 64 bits. Only x64 has no padding between them.
    private static readonly int IntsPerEvent = RuntimeInformation.ProcessArchitecture == Architecture.X64 ? 3 : 4;
    private static readonly int NumberOffset = IntsPerEvent - 2;

    private readonly SafeFileHandle _handle = new(Checked(Create(CloseOnExec)), ownsHandle: true);
    private readonly int[] _events = new int[MaxEvents * IntsPerEvent];

    public void Add(SafeHandle socket, int number)
    {
        _events[0] = Readable;
        _events[NumberOffset] = number;
        _ = Checked(Control(_handle, AddOperation, socket, _events));
    }

    /// <summary>Returns the numbers of the readable sockets, valid until the next call; none after the timeout.</summary>
    public ReadOnlySpan<int> Wait(TimeSpan timeout)
    {
        int count;
        do
        {
            count = WaitForEvents(_handle, _events, MaxEvents, (int)timeout.TotalMilliseconds);
        }
        while (count < 0 && Marshal.GetLastPInvokeError() == Interrupted);

        var numbers = _events.AsSpan(0, Checked(count));
        for (var i = 0; i < count; i++)
        {
            numbers[i] = _events[(i * IntsPerEvent) + NumberOffset];
        }

        return numbers;
    }

    public void Dispose() => _handle.Dispose();

    private static int Checked(int result) => result >= 0 ? result : throw new Win32Exception();

    [DllImport("libc", EntryPoint = "epoll_create1", SetLastError = true)]
    private static extern int Create(int flags);

    [DllImport("libc", EntryPoint = "epoll_ctl", SetLastError = true)]
    private static extern int Control(SafeHandle epoll, int operation, SafeHandle socket, int[] interest);

    [DllImport("libc", EntryPoint = "epoll_wait", SetLastError = true)]
    private static extern int WaitForEvents(SafeHandle epoll, [Out] int[] events, int maxEvents, int timeoutMs);
}
