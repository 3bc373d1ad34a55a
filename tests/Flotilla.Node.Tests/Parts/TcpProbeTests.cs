using System.Net;
using Flotilla.Node.Network;
using Flotilla.Raft.Identity;

namespace Flotilla.Node.Tests.Parts;

public sealed class TcpProbeTests
{
    private readonly SimulatedHost _host = SimulatedWorld.Current.AddHost("other");

    [SimulatedFact]
    public async Task A_refusal_ends_the_call_and_a_process_that_accepts_nothing_is_present()
    {
        Assert.Equal((Presence.Absent, 0), await CallAsync());
        _ = _host.Start().Listen(new IPEndPoint(_host.Address, 1), awaitsBytes: true);
        Assert.Equal((Presence.Present, 0), await CallAsync());
    }

    [SimulatedFact]
    public async Task A_silent_machine_is_absent_when_the_time_is_over()
    {
        _host.LosePower();
        Assert.Equal((Presence.Absent, 6), await CallAsync());
    }

    private async Task<(Presence Presence, int TenthsOfSeconds)> CallAsync()
    {
        var began = _host.World.Now;
        var presence = await TcpProbe.ProbeAsync($"{_host.Address}:1", TimeSpan.FromSeconds(0.6));
        return (presence, (int)Math.Round((_host.World.Now - began).TotalSeconds * 10));
    }
}
