import { render } from "preact";
import { App } from "./app";
import { connect } from "./connection";
import "./style.css";
import "./views.css";
import "./cards.css";

connect();
render(<App />, document.body);
