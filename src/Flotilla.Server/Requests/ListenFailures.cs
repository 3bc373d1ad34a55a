using System.Net.Sockets;
using Flotilla.Contracts;
using Microsoft.AspNetCore.Connections;

namespace Flotilla.Server.Requests;

/// <summary>Explains why a port could not be opened, in the same words for all protocols.</summary>
internal static class ListenFailures
{

    /// <summary>Why a listener has failed to open, and what to do with its flag.</summary>
    public static string Describe(HostPort listen, string flag, Exception failure) => CodeOf(failure) switch
    {
        SocketError.AddressAlreadyInUse =>
            $"another process uses the port. Stop it (`{ShellLine.WhoListens(listen.Port)}` shows it), "
                + $"or choose another port with {flag}.",
        SocketError.AccessDenied => $"this user may not use the port. Choose one above 1023 with {flag}.",
        SocketError.AddressNotAvailable => $"this machine does not have the address. Choose one from `ip address` with {flag}.",
        SocketError.HostNotFound or SocketError.NoData or SocketError.TryAgain =>
            $"the name {listen.Host} has no address. Give an address that this machine has with {flag}.",
        _ => $"{failure.Message} Choose another address with {flag}.",
    };

    private static SocketError? CodeOf(Exception? failure) => failure switch
    {
        null => null,
        SocketException known => known.SocketErrorCode,
        AddressInUseException => SocketError.AddressAlreadyInUse,
        _ => CodeOf(failure.InnerException),
    };
}
