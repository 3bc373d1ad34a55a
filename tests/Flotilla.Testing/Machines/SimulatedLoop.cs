using Flotilla.Machines.Sockets;

namespace Flotilla.Testing.Machines;

/// <summary>A loop whose passes are events. It waits for the disk as a real one does: until the watchdog continues it.</summary>
internal sealed class SimulatedLoop(SimulatedProcess process) : EventLoop
{
    private const long WatchdogUs = 20_000;

    private long _alarm;
    private long _diskWait;
    private bool _isWanted;
    private bool _hasEnded;

    protected override void Watch(TcpSocket socket, LoopSocket reader) => ((SimulatedSocket)socket).Watch(reader);

    protected override void Forget(TcpSocket socket, LoopSocket reader) => ((SimulatedSocket)socket).Watch(null);

    protected override void Interrupt()
    {
        if (!_isWanted)
        {
            _isWanted = true;
            PassAfter(0);
        }
    }

    protected override void AwaitEnd()
    {
        // The last pass follows as an event.
    }

    private void PassAfter(long delayUs)
    {
        var alarm = ++_alarm;
        process.After(delayUs, () =>
        {
            if (alarm == _alarm && _diskWait == 0 && !_hasEnded)
            {
                PassOnce();
            }
        });
    }

    private void PassOnce()
    {
        _isWanted = false;
        Enter();
        _hasEnded = !Pass();
        var diskWork = Leave();
        if (diskWork is not null)
        {
            var wait = _diskWait = ++_alarm;
            process.After(WatchdogUs, () => Resume(wait));
            process.Host.AfterDisk(process, () =>
            {
                diskWork();
                Resume(wait);
            });
        }
        else if (WaitMs() is >= 0 and var waitMs && !_isWanted)
        {
            PassAfter(waitMs * 1000L);
        }

        if (_hasEnded)
        {
            End();
        }
    }

    private void Resume(long wait)
    {
        if (_diskWait == wait)
        {
            (_diskWait, _isWanted) = (0, true);
            _ = WaitMs(); // A real loop asks before each pass.
            PassAfter(0);
        }
    }
}
